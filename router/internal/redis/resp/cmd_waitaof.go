package resp

import (
	"cmp"

	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
)

const errNotSynced = "ERR WAITAOF cannot be used when numlocal is set but appendonly is disabled. " +
	"The cluster must not have the fast mode: see miructl cluster durability"

func waitAOFCommand() command {
	return command{
		Row: commands.Row{
			Name: "waitaof", Arity: 4, Categories: "connection", Tips: "request_policy:all_shards response_policy:agg_min",
			Group: "generic", Since: "7.2.0", Complexity: "O(1)", Summary: "Get the number of disks guaranteed to hold acknowledged writes",
		},
		local: runWaitAOF,
	}
}

// runWaitAOF serves WAITAOF. It returns at once, with the number of disks that sync each write before it is
// acknowledged. The reply counts one of these disks as the local AOF, and the others as replicas.
func runWaitAOF(c *conn, w *wire.Writer, args [][]byte) {
	needsLocal, errText := parseWaitAOF(args)
	disks := c.server.syncedDisks()
	if errText != "" || (needsLocal && disks == 0) {
		w.Fail(cmp.Or(errText, errNotSynced))
		return
	}
	w.Array(2)
	w.Truth(disks > 0)
	w.Int(int64(max(0, disks-1)))
}

func parseWaitAOF(args [][]byte) (needsLocal bool, errText string) {
	local, hasLocal := wire.ParseInt(args[1])
	replicas, hasReplicas := wire.ParseInt(args[2])
	ms, hasTimeout := wire.ParseInt(args[3])
	switch {
	case !hasLocal:
		errText = commands.ErrNotInteger
	case local != 0 && local != 1:
		errText = "ERR value is out of range, value must between 0 and 1"
	case !hasReplicas || replicas < 0:
		errText = "ERR value is out of range, must be positive"
	case !hasTimeout:
		errText = "ERR timeout is not an integer or out of range"
	case ms < 0:
		errText = "ERR timeout is negative"
	}
	return local == 1, errText
}

// syncedDisks returns how many disks have synced a write by the time the write is acknowledged.
func (s *Server) syncedDisks() int {
	switch durability := s.durability(); {
	case durability.LogOnDisk(), durability.SurvivesPowerFailure() && s.reportedPolicy().GetMajoritySync():
		return s.config.Store.Status().Copies/2 + 1
	case durability.SurvivesPowerFailure():
		return 1
	}
	return 0
}

// durability returns what all stores guarantee, as last reported by the placement driver. It is nil if that is unknown.
func (s *Server) durability() *metapb.Durability { return s.reportedPolicy().GetDurability() }

func (s *Server) reportedPolicy() *pdpb.AccessPolicy {
	if policy := s.config.Guard.Policy(); policy != nil {
		return policy.Record()
	}
	return nil
}
