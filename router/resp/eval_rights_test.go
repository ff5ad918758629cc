package resp_test

import (
	"testing"

	"github.com/miruvor/miruvor/internal/access"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/guard"
	"github.com/miruvor/miruvor/router/resp"
)

// The model checks no rights, like the path on which scripts commit.
func TestScriptsAndTransactionsNeedTheRightsForEachKey(t *testing.T) {
	m, g := newModel(), guard.Open()
	grant := func(revision uint64, write bool) {
		g.Enforce(&pdpb.AccessPolicy{Revision: revision, Enabled: true, Users: []*pdpb.User{{
			Name: access.DefaultUser, Anonymous: true,
			Grants: []*pdpb.Grant{{Prefix: []byte("{t}own"), Read: true, Write: write}, {Prefix: []byte("{t}public"), Read: true}},
		}}})
	}
	grant(1, true)
	m.change("{t}public", "5")
	m.change("{t}secret", "6")
	c := dialNew(t, m, func(c *resp.Config) { c.Guard = g })
	const call = "eval return(redis.call(unpack(ARGV))) 1 {t}own "
	exchange(t, c, call+"incr {t}own; "+call+"get {t}public", ":1 5")
	for _, denied := range []string{
		"get {t}secret", "exists {t}secret", "incr {t}public", "mset {t}own 9 {t}public 9", "msetnx {t}own2 9 {t}new 9",
		"delex {t}public ifne 1", "slowlog get", "copy {t}secret {t}own2", "rename {t}public {t}own2", "rename {t}own {t}public",
	} {
		exchange(t, c, denied, "-NOPERM")
		exchange(t, c, call+denied, "-NOPERM")
		exchange(t, c, "multi; "+call+denied+"; exec", "+OK +QUEUED *1 -NOPERM")
		exchange(t, c, "multi; incr {t}own; "+denied+"; exec", "+OK +QUEUED -NOPERM -EXECABORT")
	}
	exchange(t, c, "script flush; script kill; eval return(redis.acl_check_cmd('get','{t}secret')) 0", "-NOPERM -NOPERM $-1")
	exchange(t, c, "multi; incr {t}own; eval return(1) 0", "+OK +QUEUED +QUEUED")
	grant(2, false)
	exchange(t, c, "exec; mget {t}own {t}own2 {t}public", "-EXECABORT *3 1 $-1 5")
}
