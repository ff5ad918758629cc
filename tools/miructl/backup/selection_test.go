package backup

import (
	"errors"
	"maps"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
)

func TestASelectionRenamesKeys(t *testing.T) {
	keys := strings.Fields("a/1 b __db:3__:a/1 __db:x {__ns:shop__}0:a/1 {__ns:shop__}3:b {__ns:shop__}x __ns:shop2__:0:a/1 {__ns:")
	wiki, a, b := keyspace.Namespace{Name: "wiki", Spread: true}, []byte("a/"), []byte("b/")
	for want, s := range map[string]Selection{
		strings.Join(keys, " "): {},
		"a/1":                   {Prefix: a, ToPrefix: a},
		"b/1":                   {Prefix: a, ToPrefix: b},
		"__ns:wiki__:0:a/1 __ns:wiki__:3:b __ns:wiki__:x": {From: "shop", To: wiki},
		"__ns:wiki__:0:b/1": {From: "shop", To: wiki, Prefix: a, ToPrefix: b},
		"__ns:wiki__:0:a/1 __ns:wiki__:0:b __ns:wiki__:3:a/1 __ns:wiki__:0:__db:x __ns:wiki__:0:{__ns:": {To: wiki},
		"a/1 b __db:3__:a/1 __db:x __ns:shop2__:0:a/1 {__ns:":                                           {Except: []keyspace.Namespace{{Name: "shop"}}},
	} {
		var got []string
		for _, key := range keys {
			if renamed, selected := s.rename([]byte(key)); selected {
				got = append(got, string(renamed))
			}
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%+v gives %q", s, got)
		}
	}
	if _, err := (Selection{To: wiki}).apply(&kvpb.Record{Key: make([]byte, command.MaxKey)}); err == nil {
		t.Error("a key that becomes too long is accepted")
	}
}

func TestLibrariesAreRestoredAsThoseOfTheNewNamespace(t *testing.T) {
	wiki := keyspace.Namespace{Name: "wiki", Spread: true}
	for from, key := range map[string]string{"": "__db:__functions__", "shop": "{__ns:shop__}__functions__"} {
		if renamed, selected := (Selection{From: from, To: wiki}).rename([]byte(key)); !selected || string(renamed) != "__ns:wiki__:__functions__" {
			t.Errorf("%s becomes %q", key, renamed)
		}
		if _, selected := (Selection{From: from, To: wiki, Prefix: []byte("_")}).rename([]byte(key)); selected {
			t.Errorf("a prefix selects %s", key)
		}
	}
}

func TestAPartIsRestoredBesideOtherKeys(t *testing.T) {
	c := filled(t)
	b, want := c.backUp(Options{}), c.contents()
	o := RestoreOptions{Selection: Selection{Prefix: []byte("lar"), ToPrefix: []byte("old/lar")}}
	c.expectRestored(b, o, Restored{Written: 1, NotSelected: filledKeys - 1})
	want["old/large"] = want["large"]
	if got := c.contents(); !maps.Equal(got, want) {
		t.Errorf("the cluster holds %q, want %q", got, want)
	}
	if _, err := c.restore(b, o); !errors.Is(err, ErrNotEmpty) {
		t.Errorf("a second restore: %v", err)
	}
}
