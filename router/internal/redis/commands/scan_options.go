package commands

import (
	"bytes"
	"strconv"

	"github.com/miruvor/miruvor/router/internal/redis/wire"
)

// ScanOptions holds the arguments of SCAN.
type ScanOptions struct {
	Cursor   uint64
	Count    int
	Match    Glob
	TypeName *string // of TYPE; an unknown one matches no key
}

// parseScanOptions reads the arguments of HSCAN, SSCAN or ZSCAN from the cursor on.
func parseScanOptions(args [][]byte) (ScanOptions, string) {
	o, errText := ParseScan(args)
	if errText == "" && o.TypeName != nil {
		return o, ErrSyntax
	}
	return o, errText
}

// ParseScan reads the arguments of SCAN from the cursor on.
func ParseScan(args [][]byte) (ScanOptions, string) {
	o := ScanOptions{Count: defaultScanCount, Match: Glob("*")}
	var ok bool
	o.Cursor, ok = parseCursor(args[0])
	if !ok {
		return o, "ERR invalid cursor"
	}
	for i := 1; i < len(args); i += 2 {
		if i+1 == len(args) {
			return o, ErrSyntax
		}
		arg := args[i+1]
		switch wire.Lower(args[i]) {
		case "count":
			n, ok := wire.ParseInt(arg)
			if !ok {
				return o, ErrNotInteger
			}
			if n < 1 {
				return o, ErrSyntax
			}
			o.Count = int(min(n, maxScanCount))
		case "match":
			o.Match = arg
		case "type":
			o.TypeName = new(wire.Lower(arg))
		default:
			return o, ErrSyntax
		}
	}
	return o, ""
}

// parseCursor reads a number as strtoul does, but for blanks.
func parseCursor(arg []byte) (uint64, bool) {
	digits := bytes.TrimLeft(arg, "+-")
	if len(arg)-len(digits) > 1 {
		return 0, false
	}
	n, err := strconv.ParseUint(string(digits), 10, 64)
	return n, err == nil
}
