package rdb

import (
	"errors"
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
		{34, redis810, "(type 34 of RDB version 15) is not supported; RESTORE knows those of Redis up to 8.10"},
		{29, valkey9, "an unknown format"},
	} {
		_, err := Decode(appendFooter([]byte{test.format, 0}, test.version), 1<<10, nil)
		if err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%+v: %v", test, err)
		}
	}
}

func TestOnlyAChecksumOfZeroIsNotVerified(t *testing.T) {
	const body = "\x00\x01v\x0f\x00"
	for sum, want := range map[string]error{"\x00\x00\x00\x00\x00\x00\x00\x00": nil, "\x00\x00\x00\x00\x00\x00\x00\x01": errChecksum} {
		if v, err := Decode([]byte(body+sum), testLimit, free); !errors.Is(err, want) || (err == nil && string(v.String) != "v") {
			t.Errorf("the checksum %q gives %q, %v", sum, v.String, err)
		}
	}
}
