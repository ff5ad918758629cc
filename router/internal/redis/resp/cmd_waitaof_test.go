package resp_test

import (
	"testing"

	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

func TestWAITAOFCountsOnlyDisksThatAreCertain(t *testing.T) {
	g := guard.Open()
	c := resptest.Dial(t, resptest.NewStore(), func(c *resp.Config) { c.Guard = g })
	for durability, want := range map[*metapb.Durability]string{
		nil: "-ERR *2 :0 :0",
		{WalSync: metapb.WalSync_WAL_SYNC_INTERVAL}: "-ERR *2 :0 :0",
		{WalSync: metapb.WalSync_WAL_SYNC_ALWAYS}:   "*2 :1 :0 *2 :1 :0",
		{RaftLog: metapb.RaftLog_RAFT_LOG_DISK}:     "*2 :1 :1 *2 :1 :1",
	} {
		g.Enforce(&pdpb.AccessPolicy{Durability: durability})
		resptest.Exchange(t, c, "waitaof 1 0 0; "+resptest.CallArgs+"waitaof 0 2 0", want)
	}
	resptest.Exchange(t, c, "waitaof 2 0 0; waitaof 0 -1 0; waitaof 0 0 -1; waitaof x 0 0", "-ERR -ERR -ERR -ERR")
}
