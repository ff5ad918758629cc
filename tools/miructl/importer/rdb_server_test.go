package importer

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/tools/miructl/admin/admintest"
)

func readWithServer(t *testing.T, content []byte, server string) (*Dataset, string, error) {
	r := &Import{Terminal: new(admintest.Terminal)}
	r.OmissionsFile, r.Options.Timeout = filepath.Join(t.TempDir(), "omitted"), time.Minute
	file := fileOf(t, content, Database{HasDatabases: func() bool { return true }})
	defer file.Close()
	file.Server = server
	dataset, err := r.read(t.Context(), file)
	list, _ := os.ReadFile(r.OmissionsFile)
	return dataset, string(list), err
}

func TestAServerReadsTheFileThatMiructlCannotDecode(t *testing.T) {
	s := startRedis(t)
	s.do("mset", "a", 1, "b", 2, "", "omitted")
	s.do("move", "b", 3)
	good := s.save()
	// This server stands for a newer one: whatever file it gets, it finds the keys above.
	newer := filepath.Join(t.TempDir(), "newer-server")
	os.WriteFile(newer, fmt.Appendf(nil, "#!/bin/sh\nexec redis-server \"$@\" --dir %q\n", s.dir), 0o700)
	records := good[9 : len(good)-9]
	for cause, content := range map[string][]byte{
		"is compressed by Valkey": []byte("VCS\x01\x01\x00\x01\x04\x22\x4d\x18"),
		"has the array":           slices.Concat([]byte("REDIS0014"), records, []byte("\x1c\x01k")),
		"the unknown type 99":     slices.Concat([]byte("REDIS0014"), records, []byte{99}),
	} {
		got, omitted, err := readWithServer(t, content, newer)
		if err != nil || got.Keys != 2 || len(got.Databases) != 2 || omitted != "empty key\t\n" {
			t.Fatalf("%s: %+v without %q, %v", cause, got, omitted, err)
		}
		got.Close()
		for _, unfit := range []string{"/absent", "redis-server"} {
			_, _, err := readWithServer(t, content, unfit)
			text := fmt.Sprint(err)
			// A server that knows format 14 gets as far as the incomplete record.
			hasRemedy := strings.Contains(text, "--redis-server") || strings.Contains(text, "copy it again")
			if !strings.Contains(text, cause) || !hasRemedy {
				t.Errorf("%s, with %s: %v", cause, unfit, err)
			}
		}
	}
	for cause, content := range map[string][]byte{
		"is truncated":           good[:len(good)-1],
		"is an append-only file": []byte("REDIS0099\xfa\x08aof-base\xc0\x01"),
	} {
		if _, _, err := readWithServer(t, content, newer); !strings.Contains(fmt.Sprint(err), cause) {
			t.Errorf("%s: %v", cause, err)
		}
	}
}

func TestThePrivateServerLoadsTheGivenFile(t *testing.T) {
	s := startRedis(t)
	s.do("rpush", "list", "a", "b")
	for _, content := range [][]byte{s.save(), gzipped(s.save())} {
		file := fileOf(t, content, Database{})
		file.Server = "redis-server"
		if want, got := take(t, file, ""), take(t, rdbServer{file, time.Minute}, ""); got.describe() != want.describe() || got.Keys != 1 {
			t.Errorf("the server gives %s, and the decoder %s", got.describe(), want.describe())
		}
	}
}
