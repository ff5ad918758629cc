package backend

import (
	"testing"

	"github.com/miruvor/miruvor/internal/net/callstream"
)

func TestShardsWithTheSameRemainderUseAllStreamsAndKeepTheirs(t *testing.T) {
	s := &store{streams: []*callstream.Stream{{}, {}, {}, {}}}
	shardOf := map[*callstream.Stream]uint64{}
	for shard := uint64(8); shard <= 32; shard += 8 {
		shardOf[s.streamOf(shard)] = shard
	}
	if len(shardOf) != len(s.streams) {
		t.Errorf("four shards use %d of four streams", len(shardOf))
	}
	for stream, shard := range shardOf {
		if s.streamOf(shard) != stream {
			t.Errorf("shard %d has changed its stream", shard)
		}
	}
}
