package optimistic

import (
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

func TestAJobKnowsWhichLimitItWouldExceedIfItsNamespaceWereSpread(t *testing.T) {
	puts := func(prefix, keys string) (requests []*kvpb.Request) {
		for key := range strings.FieldsSeq(keys) {
			requests = append(requests, writeOn(prefix+key, write.Write{Op: command.Put, Value: make([]byte, 3<<20)}))
		}
		return requests
	}
	rename := func(to string) []*kvpb.Request {
		return []*kvpb.Request{opOn(shop+to, collection.Rename, shop+"{t}set")}
	}
	for name, job := range map[string]struct {
		requests []*kvpb.Request
		want     string
	}{
		"few bytes":             {puts(shop, "a b"), ""},
		"many bytes":            {puts(shop, "a b c"), "bytes written to one shard"},
		"many bytes in a tag":   {puts(shop, "{t}a {t}b {t}c"), ""},
		"a rename":              {rename("other"), "bytes of a renamed collection or string"},
		"a rename within a tag": {rename("{t}other"), ""},
	} {
		waittest.InVirtualTime(t, func(t *testing.T) {
			c, got := newCluster(t), ""
			for n := 0; len(job.requests) == 1 && n < minMeasuredElements; n++ {
				c.data.Do(opOn(shop+"{t}set", collection.SAdd, jobKey(n)+strings.Repeat("m", 10<<10)))
			}
			c.must(func(tx *Tx) error {
				err := sends(job.requests...)(tx)
				if excess := tx.ExcessIfSpread(); excess != nil {
					got = excess.Limit.Unit
				}
				return err
			})
			if got != job.want {
				t.Errorf("%s: %q", name, got)
			}
		})
	}
}
