package verdict

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/tools/internal/history"
)

var endings = map[string]error{"": nil, "?": context.DeadlineExceeded, "!": history.ErrRefused}

// playQueue plays calls such as "push:a take:a finish:a". One that ends in ? has an unknown
// outcome, and one that ends in ! was refused.
func playQueue(q *Queue, calls string) {
	for call := range strings.FieldsSeq(calls) {
		plain := strings.TrimRight(call, "?!")
		err := endings[call[len(plain):]]
		switch verb, text, _ := strings.Cut(plain, ":"); {
		case verb == "push":
			q.Push(1, []string{text}, func() error { return err })
		case verb == "take" && err == nil:
			q.Took(1, text)
		case verb == "take":
			q.TakeFailed(err)
		default:
			q.Finished(text, verb == "finish", err)
		}
	}
}

func expectVerdict(t *testing.T, what string, err error, want string) {
	t.Helper()
	if (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
		t.Errorf("%s: %v, want %q", what, err, want)
	}
}

func TestEachElementOfAQueueComesOutOnce(t *testing.T) {
	for _, c := range []struct{ calls, waiting, want string }{
		{"push:a push:b take:a", "b", ""},
		{"push:a? push:b? push:c! take:b", "", ""},
		{"push:a push:b take:a", "", "lost: 1, the first is element b"},
		{"push:a push:b take:a take?", "", ""},
		{"push:a push:b take?", "", "lost: 2"},
		{"push:a take!", "", "lost: 1"},
		{"push:a take:a take? take:a", "", "came out twice"},
		{"push:a take:a", "a", "still waits"},
		{"push:a", "a a", "element a twice"},
		{"push:a! take:a", "", "refused"},
		{"push:a!", "a", "refused"},
		{"push:a take:b", "a", "no producer"},
		{"push:a", "a b", "no producer"},
		{"push:a push:b take:b take:a", "", "pushed earlier"},
		{"push:a? push:b take:b take:a", "", ""},
	} {
		var q Queue
		playQueue(&q, c.calls)
		expectVerdict(t, c.calls, q.Check(strings.Fields(c.waiting), nil), c.want)
	}
}

func TestAReliableQueueHoldsWhatIsNotFinished(t *testing.T) {
	for _, c := range []struct{ calls, waiting, held, want string }{
		{"push:a push:b take:a finish:a take:b", "", "b", ""},
		{"push:a take?", "", "a", ""},
		{"push:a take?", "", "", "lost: 1"},
		{"push:a take?", "a", "a", "still waits"},
		{"push:a push:b take?", "", "a b", "held for no consumer"},
		{"push:a take!", "", "a", "held for no consumer"},
		{"push:a take:a", "", "", "no longer held"},
		{"push:a take:a finish:a!", "", "", "no longer held"},
		{"push:a take:a finish:a", "", "a", "still held"},
		{"push:a take:a miss:a", "", "", "was not held"},
		{"push:a push:b take:a finish:a? take:b finish:b?", "", "a", ""},
	} {
		q := Queue{Reliable: true}
		playQueue(&q, c.calls)
		expectVerdict(t, c.calls, q.Check(strings.Fields(c.waiting), strings.Fields(c.held)), c.want)
	}
}

func TestAReadOfAHashShowsOneRecentWrite(t *testing.T) {
	for calls, want := range map[string]string{
		"read: fill read:1,1 delete read: fill read:3,3": "",
		"fill? fill read:1,1":                            "",
		"delete? fill read:":                             "",
		"fill fill read:1,2":                             "mixes",
		"fill read:1":                                    "1 of 2 fields",
		"fill fill read:1,1":                             "older than write 2",
		"fill delete read:1,1":                           "older than write 2",
		"fill fill? read:2,2 read:1,1":                   "older than write 2",
		"fill! read:1,1":                                 "refused",
		"delete fill read:":                              "finds nothing",
		"fill delete! read:":                             "finds nothing",
		"fill read:7,7":                                  "never written",
	} {
		var h Hash
		for call := range strings.FieldsSeq(calls) {
			if values, ok := strings.CutPrefix(call, "read:"); ok {
				h.Read(2, func() ([]string, error) { return strings.Fields(strings.ReplaceAll(values, ",", " ")), nil })
				continue
			}
			verb := strings.TrimRight(call, "?!")
			h.Write(verb == "delete", func(int) error { return endings[call[len(verb):]] })
		}
		_, err := h.Result()
		expectVerdict(t, calls, err, want)
	}
}

func TestAWriteOfAHashThatWasReadMustNotBeRefused(t *testing.T) {
	var h Hash
	h.Write(false, func(number int) error {
		h.Read(1, func() ([]string, error) { return []string{strconv.Itoa(number)}, nil })
		return history.ErrRefused
	})
	_, err := h.Result()
	expectVerdict(t, "a refusal", err, "then refused")
}
