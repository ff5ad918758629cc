package etcd_test

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/shard/etcd"
)

// A transcript has lines of the form "request => answer". A heading, which begins with "==", starts a new etcd. The
// requests are in conversation.say, and "a..c" and "a.." are spans.
func TestTranscripts(t *testing.T) {
	files := must(filepath.Glob("testdata/*.txt"))
	if len(files) == 0 {
		t.Fatal("there are no transcripts")
	}
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			var c conversation
			for i, line := range strings.Split(string(must(os.ReadFile(file))), "\n") {
				request, want, _ := strings.Cut(line, "=>")
				switch {
				case strings.HasPrefix(line, "=="):
					c = conversation{shard: newEtcd(t)}
				case line != "" && line[0] != '#':
					if got := c.say(request); got != strings.TrimSpace(want) {
						t.Errorf("%s:%d: %s\n got: %s\nwant:%s", file, i+1, request, got, want)
					}
				}
			}
		})
	}
}

type conversation struct {
	*shard
	words  []string
	backup map[string]etcd.Record
	// seen is the head from before the latest return to the backup.
	seen etcd.Seen
}

func (c *conversation) say(request string) string {
	c.words = strings.Fields(strings.NewReplacer("[", " [ ", "]", " ] ", ",", " ").Replace(request))
	if slices.Contains([]string{"if", "put", "del", "get"}, c.words[0]) {
		return c.transact()
	}
	switch verb := c.word(); verb {
	case "nothing":
		return c.command(etcd.Command{})
	case "jump":
		return c.command(etcd.Command{Kind: etcd.Jump})
	case "seen":
		return c.command(etcd.Command{Seen: c.seen})
	case "create":
		return c.command(etcd.Command{Kind: etcd.Create})
	case "grant":
		return c.command(etcd.Command{Kind: etcd.Grant, Lease: c.number(), TTL: c.number()})
	case "renew":
		return c.command(etcd.Command{Kind: etcd.Renew, Lease: c.number()})
	case "revoke":
		return c.command(etcd.Command{Kind: etcd.Revoke, Lease: c.number()})
	case "compact":
		return c.command(etcd.Command{Kind: etcd.Compact, Revision: c.number()})
	case "history":
		return c.command(etcd.Command{Kind: etcd.SetHistory, HistoryMs: c.duration()})
	case "head":
		h := c.head()
		return fmt.Sprintf("revision %d, floor %d, horizon %d, jumps %d", h.Revision, h.Floor, h.Horizon, h.Jumps)
	case "skips":
		return fmt.Sprint(must(etcd.DecodeSkips(c.records[string(prefix.Skips())].Value)))
	case "events":
		var events []string
		for _, e := range c.events(c.number()) {
			events = append(events, describe(&e))
		}
		return strings.Join(events, " ")
	case "records":
		return c.list()
	default:
		c.disturb(verb)
		return ""
	}
}

func (c *conversation) disturb(verb string) {
	switch verb {
	case "wait":
		c.wait(c.duration())
	case "stall": // no timer is reaped meanwhile
		c.nowMs += c.duration()
	case "set-back":
		step := c.duration()
		c.nowMs -= step
		for key, r := range c.records {
			if r.ExpiryMs != 0 {
				r.ExpiryMs -= step
				c.records[key] = r
			}
		}
	case "level":
		c.level = level.Level(c.number())
	case "read-only":
		c.readOnly = c.word() == "on"
	case "recover":
		c.recoveries++
	case "cold-start":
		c.version += 1000
		c.coldStart = c.version
	case "backup":
		c.backup = maps.Clone(c.records)
	case "restore":
		c.restore(c.backup)
	case "replace":
		former := c.head()
		c.restore(c.backup)
		head, record := c.head(), c.records[string(prefix.Head())]
		head.Succeed(&former)
		record.Value = head.Encode()
		c.records[string(prefix.Head())] = record
	case "return":
		c.seen = etcd.Seen{Revision: c.head().Revision, Version: c.records[string(prefix.Head())].Version}
		c.records = maps.Clone(c.backup)
	case "lose":
		delete(c.records, c.record())
	case "damage":
		c.records[c.record()].Value[0]++
	default:
		c.t.Fatalf("unknown request %q", verb)
	}
}

func (c *conversation) record() string {
	name := c.word()
	for key := range c.records {
		if nameOf(key) == name {
			return key
		}
	}
	panic("no record " + name)
}

func nameOf(record string) string {
	key := []byte(record)
	tag, rest := record[len(prefix)], record[len(prefix)+1:]
	if at, ok := prefix.PositionOf(key); ok {
		return "r" + at.String()
	}
	switch tag {
	case 'r':
		return "head"
	case 's':
		return "skips"
	case 'o', 'p':
		return string(tag)
	case 'd', 'k':
		return string(tag) + "/" + rest
	case 'a':
		return fmt.Sprintf("a%d/%s", int8(rest[7]), prefix.KeyOfAttachment(key))
	}
	return fmt.Sprintf("%c%d", tag, int8(rest[7]))
}

// list names all records but the head, with the time that is left on timers.
func (c *conversation) list() string {
	var names []string
	for _, key := range slices.Sorted(maps.Keys(c.records)) {
		name := nameOf(key)
		if due := c.records[key].ExpiryMs; due != 0 {
			name += fmt.Sprintf("(%v)", time.Duration(int64(due-c.nowMs))*time.Millisecond)
		}
		if name != "head" {
			names = append(names, name)
		}
	}
	return strings.Join(names, " ")
}

var refusalNames = map[etcd.Refusal]string{
	etcd.NoHead: "NoHead", etcd.Damaged: "Damaged", etcd.KeyNotFound: "KeyNotFound", etcd.LeaseNotFound: "LeaseNotFound",
	etcd.LeaseExists: "LeaseExists", etcd.Compacted: "Compacted", etcd.FutureRevision: "FutureRevision", etcd.ValueProvided: "ValueProvided",
	etcd.LeaseProvided: "LeaseProvided", etcd.DuplicateKey: "DuplicateKey", etcd.TTLTooLarge: "TTLTooLarge", etcd.BadHistory: "BadHistory",
}

func (c *conversation) command(command etcd.Command) string {
	switch out := c.send(command); {
	case out.Refusal != 0:
		return refusalNames[out.Refusal]
	case out.TTL != 0:
		return fmt.Sprintf("%d: ttl %d", out.Revision, out.TTL)
	case len(out.Deleted) > 0:
		return fmt.Sprintf("%d: deleted %d", out.Revision, out.Deleted[0])
	default:
		return fmt.Sprint(out.Revision)
	}
}

func (c *conversation) transact() string {
	op := c.op()
	op.LeaseFirst = op.Kind == etcd.Put
	command := transact(op)
	out := c.send(command)
	if out.Refusal != 0 {
		return refusalNames[out.Refusal]
	}
	return c.answer(must(command.Txn.Steps(&out)).Steps[0])
}

// answer writes each response as its header's revision and its content.
func (c *conversation) answer(s etcd.Step) string {
	words := []string{fmt.Sprintf("%d:", s.Revision)}
	switch s.Op.Kind {
	case etcd.Nested:
		var inner []string
		for _, step := range s.Steps {
			inner = append(inner, c.answer(step))
		}
		words = append(words, map[bool]string{true: "then", false: "else"}[s.Succeeded], "["+strings.Join(inner, ", ")+"]")
	case etcd.Put:
		words = append(words, "ok")
	case etcd.Delete:
		words = append(words, fmt.Sprint("deleted ", s.Deleted))
	default:
		found, intact := c.read(s.Op.Span, s.At, nil)
		if !intact || len(found) == 0 {
			found = []string{map[bool]string{true: "none", false: "missing"}[intact]}
		}
		words = append(words, found...)
	}
	return strings.Join(words, " ")
}

func (c *conversation) op() (op etcd.Op) {
	switch c.word() {
	case "if":
		op = etcd.Op{Kind: etcd.Nested, Txn: &etcd.Txn{If: list(c, c.compare)}}
		if c.accept("then") {
			op.Txn.Then = list(c, c.op)
		}
		if c.accept("else") {
			op.Txn.Else = list(c, c.op)
		}
	case "put":
		op = etcd.Op{Kind: etcd.Put, Span: c.span(), Value: c.value(), IgnoreValue: c.accept("ignore-value"), IgnoreLease: c.accept("ignore-lease")}
		if c.accept("lease") {
			op.Lease = c.number()
		}
	case "del":
		op = etcd.Op{Kind: etcd.Delete, Span: c.span()}
	case "get":
		op = etcd.Op{Kind: etcd.Get, Span: c.span()}
		if c.accept("at") {
			op.Revision = c.number()
		}
	}
	return op
}

func (c *conversation) compare() etcd.Compare {
	compare := etcd.Compare{
		Target: etcd.Target(slices.Index([]string{"version", "create", "mod", "value", "lease"}, c.word())), Span: c.span(),
		Relation: etcd.Relation(slices.Index([]string{"=", ">", "<", "!="}, c.word())),
	}
	if compare.Target == etcd.TargetValue {
		compare.Value = c.value()
	} else {
		compare.Number = c.number()
	}
	return compare
}

func list[T any](c *conversation, element func() T) (all []T) {
	for c.word(); !c.accept("]"); {
		all = append(all, element())
	}
	return all
}

func (c *conversation) span() etcd.Span {
	key, end, isRange := strings.Cut(c.word(), "..")
	if isRange && end == "" {
		end = "\x00"
	}
	return etcd.Span{Key: []byte(key), End: []byte(end)}
}

func (c *conversation) value() []byte { return []byte(strings.Trim(c.word(), `"`)) }

func (c *conversation) number() int64 { return must(strconv.ParseInt(c.word(), 10, 64)) }

func (c *conversation) duration() uint64 {
	return uint64(must(time.ParseDuration(c.word())).Milliseconds())
}

func (c *conversation) word() string {
	word := c.words[0]
	c.words = c.words[1:]
	return word
}

func (c *conversation) accept(word string) bool {
	return len(c.words) > 0 && c.words[0] == word && c.word() != ""
}
