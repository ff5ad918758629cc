package resp_test

import (
	"strings"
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
	g.Enforce(&pdpb.AccessPolicy{Durability: pdpb.DefaultDurability(), MajoritySync: new(true)})
	resptest.Exchange(t, c, "waitaof 1 1 0", "*2 :1 :1")
	resptest.Exchange(t, c, "waitaof 2 0 0; waitaof 0 -1 0; waitaof 0 0 -1; waitaof x 0 0", "-ERR -ERR -ERR -ERR")
}

func TestCONFIGAndINFOReportHowWritesPersist(t *testing.T) {
	g := guard.Open()
	c := resptest.Dial(t, resptest.NewStore(), func(c *resp.Config) { c.Guard = g })
	for durability, want := range map[*metapb.Durability]string{
		nil:                                      "no",
		{WalSync: metapb.WalSync_WAL_SYNC_NEVER}: "no",
		{WalSync: metapb.WalSync_WAL_SYNC_INTERVAL, WalSyncIntervalMs: 1001}: "no",
		{WalSync: metapb.WalSync_WAL_SYNC_INTERVAL}:                          "everysec",
		{WalSync: metapb.WalSync_WAL_SYNC_ALWAYS}:                            "always",
		{RaftLog: metapb.RaftLog_RAFT_LOG_DISK}:                              "always",
	} {
		g.Enforce(&pdpb.AccessPolicy{Durability: durability})
		resptest.Exchange(t, c, "config get append*", "*4 appendfsync "+want+" appendonly yes")
	}
	if info := c.Do("info", "persistence"); !strings.Contains(info, "\naof_enabled:1\r") {
		t.Errorf("INFO has %q", info)
	}
}
