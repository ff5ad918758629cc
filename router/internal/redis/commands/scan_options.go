package commands

import (
	"github.com/miruvor/miruvor/internal/glob"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/shard/collection"
)

// ScanOptions holds the arguments of SCAN.
type ScanOptions struct {
	Cursor   uint64
	Count    int
	Match    glob.Pattern
	TypeName *string // the argument of the TYPE option, or nil; an unknown type matches no key
	noValues bool    // NOVALUES or NOSCORES
}

// parseScanOptions reads the arguments of HSCAN, SSCAN or ZSCAN from the cursor on.
func parseScanOptions(args [][]byte, scan collection.Code) (ScanOptions, string) {
	o, errText := parseScan(args, scan)
	if errText == "" && o.TypeName != nil {
		return o, ErrSyntax
	}
	return o, errText
}

// ParseScan reads the arguments of SCAN from the cursor on.
func ParseScan(args [][]byte) (ScanOptions, string) { return parseScan(args, 0) }

func parseScan(args [][]byte, scan collection.Code) (ScanOptions, string) {
	o := ScanOptions{Count: defaultScanCount, Match: glob.Pattern("*")}
	var ok bool
	o.Cursor, ok = parseCursor(args[0])
	if !ok {
		return o, "ERR invalid cursor"
	}
	for i := 1; i < len(args); i++ {
		option := wire.Lower(args[i])
		switch {
		case option == "novalues" && scan == collection.HScan, option == "noscores" && scan == collection.ZScan:
			o.noValues = true
			continue
		case option == "novalues":
			return o, "ERR NOVALUES option can only be used in HSCAN"
		case option == "noscores":
			return o, "ERR NOSCORES option can only be used in ZSCAN"
		case i+1 == len(args):
			return o, ErrSyntax
		}
		i++
		switch arg := args[i]; option {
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
