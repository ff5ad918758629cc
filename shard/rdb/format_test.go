package rdb

import (
	"strings"
	"testing"
)

func TestAnUnsupportedFormatIsRefusedByName(t *testing.T) {
	for _, test := range []struct {
		format  byte
		version uint16
		want    string
	}{
		{7, redis70, "a module"},
		{28, redis88, "an array"},
		{29, redis88 + 1, "a hash with a template (type 29 of RDB version 15)"},
		{31, redis88 + 1, "a hash with a template"},
		{34, redis88 + 1, "Redis up to 8.8"},
		{29, valkey9, "an unknown format"},
	} {
		_, err := Decode(appendFooter([]byte{test.format, 0}, test.version), 1<<10, nil)
		if err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%+v: %v", test, err)
		}
	}
}
