package guard_test

import (
	"fmt"
	"testing"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

func TestAQuotaCutsAPipelineIntoBatches(t *testing.T) {
	const sent = 100
	sets := func(int) *kvpb.Request { return cacheSet }
	manyBitmaps := func(i int) *kvpb.Request {
		return writing(fmt.Sprint(i), write.Write{Op: command.SetRange, Number: 60_000, Value: []byte{1}})
	}
	for name, c := range map[string]struct {
		quota   *pdpb.Quota
		request func(int) *kvpb.Request
		batch   int
	}{
		"no quota":        {nil, manyBitmaps, sent},
		"a cache's bytes": {byStorage, sets, 16},
		"a cache's keys":  {byKeys, sets, 16},
		"many bitmaps":    {byStorage, manyBitmaps, 1},
		"one bitmap":      {byStorage, func(int) *kvpb.Request { return manyBitmaps(0) }, sent},
		"no eviction":     {&pdpb.Quota{StorageBytes: 100_000}, manyBitmaps, 1},
	} {
		g, _ := enforcing(cachePolicy(c.quota))
		caller := connect(g)
		caller.SetDefaultNamespace("cache")
		expect(t, caller, allowed, cacheSet)
		var growth guard.PipelineGrowth
		batch := 0
		for ; batch < sent; batch++ {
			growth.Add(c.request(batch), guard.NoMove)
			if !growth.EndCommand(caller) {
				break
			}
		}
		if batch != c.batch {
			t.Errorf("%s: a batch has %d writes, want %d", name, batch, c.batch)
		}
	}
}
