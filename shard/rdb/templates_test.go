package rdb

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/shard/collection"
)

// These parts follow the layout that Redis 8.10 describes; no server has written them. The names are a and bb, and
// their values x and y.
const (
	namesInListpack  = "\x00" + "\x0e\x0e\x00\x00\x00\x02\x00" + "\x81a\x02\x82bb\x03\xff"
	namesAsStrings   = "\x01" + "\x02\x01a\x02bb"
	valuesInListpack = "\x0f\x0f\x00\x00\x00\x03\x00" + "\x07\x01\x81x\x02\x81y\x02\xff"
	valuesAsStrings  = "\x01x\x01y"
)

func hashesWithTemplates() (bodies []string) {
	for _, names := range []string{namesInListpack, namesAsStrings} {
		bodies = append(bodies, "\x1d"+names+valuesInListpack, "\x1f"+names+valuesAsStrings)
	}
	return bodies
}

func TestAHashWithItsTemplateIsReadFromAPayloadAndFromAFile(t *testing.T) {
	for _, body := range hashesWithTemplates() {
		v, err := Decode(appendFooter([]byte(body), redis810), testLimit, free)
		if got := fmt.Sprintf("%s", slices.Collect(v.elements())); err != nil || v.Type != collection.Hash || got != "[[a x] [bb y]]" {
			t.Errorf("the payload %q gives %s, %v", body, got, err)
		}
		file, read := sealed("REDIS0015"+body[:1]+"\x01h"+body[1:]+stringKey), ""
		err = readFile(file, func(e collection.Element) error {
			read += fmt.Sprintf("%s", e)
			return nil
		})
		if err != nil || read != "[a x][bb y][v]" {
			t.Errorf("a file with %q gives %s, %v", body, read, err)
		}
		skipped := ""
		for e, err := range NewFile(bytes.NewReader(file), int64(len(file))).Entries() {
			skipped += fmt.Sprint(e.Name, err)
		}
		if skipped != "h<nil>k<nil>" {
			t.Errorf("skipping %q gives %s", body, skipped)
		}
	}
}

func TestAPayloadWithAWrongTemplateIsRefused(t *testing.T) {
	for name, body := range map[string]string{
		"an unknown form of the names": "\x1f\x02" + namesAsStrings[1:] + valuesAsStrings,
		"no names":                     "\x1f\x01\x00",
		"more names than bytes":        "\x1f\x01\x81\x7f\xff\xff\xff\xff\xff\xff\xff\x01a",
		"too few names":                "\x1d\x01\x01\x01a" + valuesInListpack,
		"too many names":               "\x1d\x01\x03\x01a\x01b\x01c" + valuesInListpack,
		"the ID of a file's template":  "\x20\x07" + valuesAsStrings,
	} {
		if _, err := decodeBody(body, free); !errors.Is(err, errMalformed) {
			t.Errorf("%s: %v", name, err)
		}
	}
	many := "\x1f\x01" + string(appendLength(nil, testLimit)) + strings.Repeat("\x00", 2*testLimit)
	if _, err := decodeBody(many, free); !errors.Is(err, ErrTooLarge) {
		t.Errorf("many empty names: %v", err)
	}
}
