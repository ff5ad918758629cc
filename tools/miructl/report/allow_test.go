package report

import (
	"bytes"
	"compress/gzip"
	"context"
	"flag"
	"go/ast"
	"go/parser"
	"go/token"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"runtime/pprof"
	"slices"
	"strconv"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/miruvor/miruvor/proto/pdpb"
)

var update = flag.Bool("update", false, "rewrite allow_words.txt")

const (
	root   = "../../../"
	marker = "hush77"
)

func TestEveryFieldThatCouldHoldDataHasARule(t *testing.T) {
	unused := maps.Clone(allowedFields)
	var walk func(protoreflect.MessageDescriptor)
	walk = func(m protoreflect.MessageDescriptor) {
		for i := range m.Fields().Len() {
			field := m.Fields().Get(i)
			delete(unused, nameOf(field))
			switch _, listed := allowedFields[nameOf(field)]; {
			case listed:
			case needsRule(field):
				t.Errorf("%s is left out of reports: give it a rule in allow_fields.go", nameOf(field))
			case field.Message() != nil && field.Message() != m:
				walk(field.Message())
			}
		}
	}
	for _, q := range queries {
		walk(q.returns.ProtoReflect().Descriptor())
	}
	for name := range unused {
		t.Errorf("no response has the field %s", name)
	}
}

func TestOnlyFieldsThatAreKeptCanCarryText(t *testing.T) {
	unlisted := query{file: "a response without rules", returns: &pdpb.ReadKeptCopyResponse{}}
	for _, q := range append(slices.Clone(queries), unlisted) {
		m := q.returns.ProtoReflect().New()
		has := func() bool {
			encoded, _ := proto.Marshal(m.Interface())
			return bytes.Contains(encoded, []byte(marker))
		}
		plant(m)
		if !has() {
			t.Fatalf("%s has no marker to remove", q.file)
		}
		newFilter().fields(m)
		if has() {
			t.Errorf("%s: %s", q.file, protojson.Format(m.Interface()))
		}
	}
}

// plant puts the marker into all fields whose rule is not keep.
func plant(m protoreflect.Message) {
	for i := range m.Descriptor().Fields().Len() {
		field := m.Descriptor().Fields().Get(i)
		value := protoreflect.ValueOf(marker)
		if field.Kind() == protoreflect.BytesKind {
			value = protoreflect.ValueOf([]byte(marker))
		}
		switch {
		case allowedFields[nameOf(field)] == keep, field.Message() == m.Descriptor():
		case field.IsMap() && field.MapKey().Kind() != protoreflect.StringKind: // the rates of shards
		case field.IsMap() && field.MapValue().Kind() != protoreflect.StringKind:
			m.Mutable(field).Map().Set(value.MapKey(), field.MapValue().Default())
		case field.IsMap():
			m.Mutable(field).Map().Set(value.MapKey(), value)
		case field.Message() != nil && field.IsList():
			plant(m.Mutable(field).List().AppendMutable().Message())
		case field.Message() != nil:
			plant(m.Mutable(field).Message())
		case field.Kind() != protoreflect.StringKind && field.Kind() != protoreflect.BytesKind:
		case field.IsList():
			m.Mutable(field).List().Append(value)
		default:
			m.Set(field, value)
		}
	}
}

func TestMessagesKeepOnlyTheServersOwnWords(t *testing.T) {
	f := newFilter()
	f.allowHostOf("kv1.example.com:7400")
	f.allowHostOf("[fd00::1]:7400")
	for _, text := range []string{
		"store 3 at kv1.example.com:7610: its disk is almost full",
		"store 3 at [fd00::1]:7610 has no leader for 1m30s (85 % of 1.5GiB); run `miructl shard rebuild 4 3`",
		"placement driver pd-2 does not run; 2 of 3 do",
		"it has applied up to 123456789012, and generation 3 began with only 1000000",
		"voter s3.b2.1 has not applied the configuration of index 7654321",
		"stores 1 and 2 copied the shard at different indexes, 7654321 and 7654322",
		"its log ends at 7654321, before its commit index 7654322",
	} {
		if got := f.message(text); got != text {
			t.Errorf("%s became %s", text, got)
		}
	}
	for text, want := range map[string]string{
		`shard 4 differs (first in "store", "a \" leader"), and is suspended`: "shard 4 differs (first in (hidden)",
		`the key 'the leader' is malformed`:                                   "the key (hidden)",
		`the key [104 117 115] is malformed`:                                  "the key (hidden)",
		`the key 616263 is malformed`:                                         "the key (hidden) is malformed",
		`the key at 6831323334 is malformed`:                                  "the key at (hidden) is malformed",
		`entry 7654321 has the key at 6831323334`:                             "entry 7654321 has the key at (hidden)",
		`the key aHVzaA== or store:1 or store/1 or 10.9.9.9`:                  "the key (hidden) or (hidden) or (hidden) or (hidden)",
		`at https://ann:hush@kv1.example.com:7400/a?b=c`:                      "at (hidden)",
		`at kv1.example.com:hush`:                                             "at (hidden)",
		"the key \xff\x1b ключ":                                               "the key (hidden)",
	} {
		if got := f.message(text); got != want {
			t.Errorf("%s became %s, want %s", text, got, want)
		}
	}
	issue := &pdpb.Finding{Kind: pdpb.NoticeBackupFailed, What: "the key leader"}
	if f.fields(issue.ProtoReflect()); issue.What != hidden {
		t.Errorf("the issue of a backup became %v", issue)
	}
}

// A missing word is only hidden, so not every new message needs an update.
func TestVocabularyHasTheWordsOfTheServers(t *testing.T) {
	words := serverWords(t)
	if *update {
		lines := regexp.MustCompile(`(.{1,140}) `).ReplaceAllString(strings.Join(words, " ")+" ", "$1\n")
		if err := os.WriteFile("allow_words.txt", []byte(lines), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	f := newFilter()
	if missing := slices.DeleteFunc(slices.Clone(words), func(w string) bool { return f.words[w] }); len(missing) > len(words)/10 {
		t.Errorf("run this test with -update, because reports hide these words: %v", missing)
	}
}

func serverWords(t *testing.T) []string {
	// These come from the operating system, libraries and plural.Of.
	words := strings.Fields(`Corruption EOF IO UTC checksum days deadline denied device dial exceeded hours i/o input/output mismatch minutes
		permission reset seconds tcp x509`)
	plain := regexp.MustCompile(`^(%|(--)?[a-zA-Z][a-zA-Z.'=-]*|docs/[\w/.#-]+|\w+/s)$`)
	for _, dir := range strings.Fields("pd kvnode shard router/router.go router/routing/routes " +
		"internal/coverage internal/fitness internal/security/tlsconfig internal/net/dial proto/pdpb proto/metapb") {
		err := filepath.WalkDir(root+dir, func(name string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(name, ".go") || skippedSource.MatchString(name) {
				return err
			}
			file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.SkipObjectResolution)
			if err != nil {
				return err
			}
			for n := range ast.Preorder(file) {
				if literal, ok := n.(*ast.BasicLit); ok && literal.Kind == token.STRING {
					text, _ := strconv.Unquote(literal.Value)
					found := wordPattern.FindAllString(strings.ReplaceAll(text, "%%", "%"), -1)
					words = append(words, slices.DeleteFunc(found, func(w string) bool { return !plain.MatchString(w) })...)
				}
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	slices.Sort(words)
	return slices.Compact(words)
}

var skippedSource = regexp.MustCompile(`test|\.pb\.go|metrics|/cmd/|shard/(collection|command|effect)/`)

func TestLabelsOfMetricsAreHiddenUnlessListed(t *testing.T) {
	got, err := newFilter().metrics([]byte("# hush77\na{name=\"hush77\",cause=\"busy\"} 1\nb{prefix=\"hush78\",name=\"hush77\"} 2\n"))
	want := "# TYPE a untyped\na{name=\"(hidden 1)\",cause=\"busy\"} 1\n# TYPE b untyped\nb{prefix=\"(hidden 2)\",name=\"(hidden 1)\"} 2\n"
	if string(got) != want {
		t.Errorf("got %s, %v", got, err)
	}
}

func TestEveryLabelOfAMetricHasARule(t *testing.T) {
	interfaces, err := os.ReadFile(root + "tools/lab/e2e/testdata/interfaces.txt")
	labels := regexp.MustCompile(`(?m)^metric (\S+) label (\S+)$`).FindAllStringSubmatch(string(interfaces), -1)
	if len(labels) == 0 {
		t.Fatalf("no labels are listed: %v", err)
	}
	exempt := []string{"keyspace", "le"} // the parser makes "le" the bound of a bucket
	for _, match := range labels {
		if metric, label := match[1], match[2]; !slices.Contains(allowedLabels, label) && !slices.Contains(exempt, label) {
			t.Errorf("reports hide the label %s of %s: add it to allowedLabels, or exempt it here if users choose its values", label, metric)
		}
	}
}

func TestProfilesLoseTheirLabels(t *testing.T) {
	var raw bytes.Buffer
	pprof.Do(t.Context(), pprof.Labels("key", marker), func(context.Context) { pprof.Lookup("goroutine").WriteTo(&raw, 0) })
	clean, err := cleanProfile(raw.Bytes())
	if err != nil || !strings.Contains(gunzip(t, raw.Bytes()), marker) {
		t.Fatalf("the profile has no label to remove, or: %v", err)
	}
	if text := gunzip(t, clean); strings.Contains(text, marker) || !strings.Contains(text, t.Name()) {
		t.Errorf("the profile has the label, or lacks the stack: %q", text)
	}
}

func gunzip(t *testing.T, compressed []byte) string {
	t.Helper()
	r, err := gzip.NewReader(bytes.NewReader(compressed))
	if err != nil {
		t.Fatal(err)
	}
	text, err := io.ReadAll(r)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
