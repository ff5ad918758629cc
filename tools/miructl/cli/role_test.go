package cli

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

func TestARevocationFailsOrWarnsWhileTheRightRemains(t *testing.T) {
	const wider, narrower = `read,write on keys "cfg/"*`, `read on keys "cfg/secret/"*`
	for _, c := range []struct {
		rights, prefix string
		fails          bool
		remains        string
	}{
		{"write", "cfg/secret/", true, wider},
		{"read", "cfg/secret/", false, wider},
		{"read", "cfg/", false, narrower},
		{"write", "cfg/", false, ""},
		{"admin", "cfg/", true, ""},
	} {
		role := &pdpb.AccessRole{Name: "w", Grants: []*pdpb.Grant{
			{Prefix: []byte("cfg/"), Read: true, Write: true},
			{Prefix: []byte("cfg/secret/"), Read: true},
			{Prefix: []byte("cfg"), Exact: true, Admin: true},
			{Channel: true, Read: true},
		}}
		cmd, said, g := new(cobra.Command), new(strings.Builder), new(pdpb.Grant)
		cmd.SetErr(said)
		parseGrant(g, c.rights, c.prefix, false)
		err := revokeRights(cmd, role, g)
		remains := strings.TrimSpace(strings.TrimPrefix(said.String(), "miructl: warning: role w still has"))
		if exit.IsNegative(err) != c.fails || remains != c.remains {
			t.Errorf("%+v: %v, %q", c, err, said)
		}
	}
}
