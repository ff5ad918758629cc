package redistest

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"strconv"
)

// WellFormed reads RESP2 or RESP3 replies to their end, and reports a violation of the protocol. It is stricter
// than a client would be.
func WellFormed(from io.Reader) error {
	in := bufio.NewReader(from)
	for {
		if _, err := in.Peek(1); errors.Is(err, io.EOF) {
			return nil
		}
		var raw []byte
		if err := readAnswer(in, &raw); err != nil {
			return fmt.Errorf("%.200q: %w", raw, err)
		}
		if err := strictly(raw); err != nil {
			return fmt.Errorf("%.200q: %w", raw, err)
		}
	}
}

// strictly returns an error if a RESP reply is malformed. It checks the line endings, the numbers and the string
// lengths. The ordinary parser, readAnswer, is more lenient.
func strictly(raw []byte) error {
	for len(raw) > 0 {
		line, rest, ended := bytes.Cut(raw, []byte("\r\n"))
		if !ended || bytes.ContainsAny(line, "\r\n") {
			return errors.New("a line does not end with CR LF")
		}
		raw = rest
		n, err := strconv.ParseInt(string(line[1:]), 10, 64)
		switch line[0] {
		case ':', '*', '%', '~', '>':
			if err != nil {
				return fmt.Errorf("%q is no number", line)
			}
		case '$', '=':
			if n < 0 {
				continue
			}
			if !bytes.HasPrefix(raw[n:], []byte("\r\n")) {
				return errors.New("a text is not as long as announced")
			}
			raw = raw[n+2:]
		}
	}
	return nil
}
