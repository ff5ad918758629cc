package backup

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

func lacksLarge(_ context.Context, needed level.Level) bool { return needed >= level.Large }

func expectLowLevel(t *testing.T, err error, key string) {
	t.Helper()
	if !errors.Is(err, ErrLowLevel) || !strings.Contains(err.Error(), `key "`+key+`" has a field or member of over 64 KiB, which needs level 12; upgrade`) {
		t.Fatalf("key %s: %v", key, err)
	}
}

func TestARestoreRefusesLargeMembersBelowTheirLevelBeforeAnyEffect(t *testing.T) {
	from, to, large := newTroubled(t), newTroubled(t), strings.Repeat("m", collection.MaxShortName+1)
	from.do("hset", "fits:hash", large[1:], large)
	from.do("rpush", "fits:list", large)
	from.do("set", "fits:string", large)
	from.do("hset", "hash", large, "v")
	from.do("sadd", "set", large)
	from.do("eval", "for i = 1, 2100 do redis.call('zadd', 'zset', i, i) end return 1", 0)
	from.do("zadd", "zset", "inf", large) // in a later piece
	b := from.backUp(Options{})
	only := func(prefix string) RestoreOptions {
		return RestoreOptions{LacksLevel: lacksLarge, Selection: Selection{Prefix: []byte(prefix), ToPrefix: []byte(prefix)}}
	}
	for prefix, key := range map[string]string{"": "hash", "s": "set", "z": "zset"} {
		o := only(prefix)
		o.Checked = func(context.Context) error { return errors.New("the settings were applied") }
		_, err := Restore(t.Context(), to, b.In(b.at), o, new(bulk.Progress))
		expectLowLevel(t, err, key)
	}
	to.expectRestored(b, RestoreOptions{LacksLevel: lacksLarge, StringsOnly: true, DryRun: true}, Restored{Written: 1, LeftOut: 5})
	to.expectRestored(b, only("fits:"), Restored{Written: 3, NotSelected: 3})
}

func TestAStandbyStaysWholeUntilItsLevelAllowsLargeMembers(t *testing.T) {
	x, large := newIdlePair(t), strings.Repeat("m", collection.MaxShortName+1)
	x.fill(1100)
	held, s := x.step(x.source), x.process()
	x.must(x.catchUp(s))
	for _, key := range []string{"zset", "whole"} { // an edit, and a new key
		x.do(words("INCR", "a counter"), words("ZADD", key, 1, large))
		next := x.step(x.source)
		s.options.LacksLevel = lacksLarge
		expectLowLevel(t, x.catchUp(s), key)
		x.mustHold(held)
		s.options.LacksLevel, held = nil, next
		x.must(x.catchUp(s))
		x.mustHold(held)
	}
	s.options.LacksLevel = lacksLarge
	expectLowLevel(t, s.Reload(t.Context()), "zset")
	x.mustHold(held)
}
