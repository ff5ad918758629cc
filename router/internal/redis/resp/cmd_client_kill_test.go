package resp_test

import (
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

func clientField(c *redistest.Conn, name string) string {
	return regexp.MustCompile(`\b` + name + `=(\S*)`).FindStringSubmatch(c.Do("client", "info"))[1]
}

// killOutcome runs commands beside a plain client and a subscriber. It returns the replies, and
// whether each of the three connections is still open.
func killOutcome(t *testing.T, addr, commands string) (outcome []string) {
	self, plain, subscriber := redistest.Dial(t, addr), redistest.Dial(t, addr), redistest.Dial(t, addr)
	waittest.Until(t, "earlier clients have left", func() bool { return strings.Count(self.Do("client", "list"), " addr=") == 3 })
	commands = strings.NewReplacer(
		"$id", clientField(plain, "id"), "$addr", clientField(plain, "addr"), "$laddr", clientField(plain, "laddr"),
		"$ownid", clientField(self, "id"), "$ownaddr", clientField(self, "addr"),
	).Replace(commands)
	subscriber.Do("subscribe", "news")
	self.Send(resptest.Commands(commands))
	for range strings.SplitSeq(commands, "; ") {
		reply, _ := self.Read()
		outcome = append(outcome, reply)
	}
	for _, c := range []*redistest.Conn{self, plain, subscriber} {
		c.Send(resptest.Commands("ping"))
		if _, err := c.Read(); err != nil {
			outcome = append(outcome, "closed")
		} else {
			outcome = append(outcome, "open")
		}
		c.Close()
	}
	return outcome
}

func TestClientKillMatchesRedis(t *testing.T) {
	redis := redistest.Redis70(t)
	_, addr := resptest.Serve(t, resptest.NewStore(), func(c *resp.Config) { c.OpenKill = true })
	cases := []string{"multi; client kill id $id; exec", "multi; client kill id $ownid skipme no; exec", "client kill $ownaddr; ping"}
	for _, options := range []string{
		"", "$addr", "127.0.0.1:1", "id", "id $id", "ID $id; client kill id $id", "id 0", "id -1", "id x", "id 999999", "id 999999 id $id",
		"id $ownid", "id $ownid skipme no", "id $id skipme", "skipme yes", "skipme NO", "skipme maybe", "addr $addr", "addr $ownaddr",
		"addr $addr id $ownid", "addr $laddr", "laddr $laddr", "laddr $addr", "user default", "user DEFAULT", "user ghost", "user default type pubsub",
		"type normal", "type PubSub", "type master", "type slave", "type replica", "type other", "type normal skipme no", "color red", "id x type other",
	} {
		cases = append(cases, strings.TrimSpace("client kill "+options))
	}
	for _, commands := range cases {
		if theirs, ours := killOutcome(t, redis, commands), killOutcome(t, addr, commands); !slices.Equal(theirs, ours) {
			t.Errorf("%s: %q, redis says %q", commands, ours, theirs)
		}
	}
}

func TestWithoutUsersAClientClosesOnlyItsOwnConnection(t *testing.T) {
	_, addr := resptest.Serve(t, resptest.NewStore(), nil)
	const refused = `-NOPERM .*--admin-actions\r\n`
	for commands, want := range map[string]string{
		"client kill $addr":               `^` + refused + ` open open open$`,
		"client kill type pubsub":         `^` + refused + ` open open open$`,
		"client kill skipme no":           `^` + refused + ` open open open$`,
		"multi; client kill id $id; exec": refused + ` open open open$`,
		"client kill $ownaddr":            `^\+OK\r\n closed open open$`,
		"client kill id $ownid skipme no": `^:1\r\n closed open open$`,
	} {
		if got := strings.Join(killOutcome(t, addr, commands), " "); !regexp.MustCompile(want).MatchString(got) {
			t.Errorf("%s: %q", commands, got)
		}
	}
}

func TestWithoutUsersAKillThatClosesNoOtherClientIsNotAudited(t *testing.T) {
	file := filepath.Join(t.TempDir(), "audit")
	audit, _ := access.OpenAudit(file, slog.New(slog.DiscardHandler))
	g := guard.New(audit, time.Now)
	g.Enforce(&pdpb.AccessPolicy{})
	_, addr := resptest.Serve(t, resptest.NewStore(), func(c *resp.Config) { c.Guard, c.OpenKill = g, true })
	self, other := redistest.Dial(t, addr), redistest.Dial(t, addr)
	resptest.Exchange(t, self, "client kill id 999999; client kill id "+clientField(other, "id"), ":0 :1")
	if logged, _ := os.ReadFile(file); strings.Count(string(logged), "\n") != 1 || !strings.Contains(string(logged), ": 1 connection") {
		t.Errorf("%s", logged)
	}
}

func TestClientListShowsOpenTransactionsAsRedisDoes(t *testing.T) {
	_, ours := resptest.Serve(t, resptest.NewStore(), nil)
	for _, addr := range []string{redistest.Redis70(t), ours} {
		c, other := redistest.Dial(t, addr), redistest.Dial(t, addr)
		id := clientField(c, "id")
		for _, step := range [][3]string{{"multi", "x", "0"}, {"get a", "x", "1"}, {"exec", "N", "-1"}} {
			c.Do(strings.Fields(step[0])...)
			if got := other.Do("client", "list", "id", id); !strings.Contains(got, " flags="+step[1]+" ") || !strings.Contains(got, " multi="+step[2]+" ") {
				t.Errorf("after %s: %q", step[0], got)
			}
		}
	}
}

func TestClientKillNeedsAnAdministratorAndIsAudited(t *testing.T) {
	file := filepath.Join(t.TempDir(), "audit")
	audit, _ := access.OpenAudit(file, slog.New(slog.DiscardHandler))
	secret, _ := access.HashPassword("secret", 1)
	g := guard.New(audit, time.Now)
	g.Enforce(&pdpb.AccessPolicy{Enabled: true, Users: []*pdpb.User{
		{Name: "admin", Passwords: []*pdpb.Secret{secret}, Roles: []string{access.RoleAdmin}},
		{Name: "ann", Passwords: []*pdpb.Secret{secret}, Roles: []string{access.RoleReadWrite}},
	}})
	_, addr := resptest.Serve(t, resptest.NewStore(), func(c *resp.Config) { c.Guard = g })
	admin, ann := redistest.Dial(t, addr), redistest.Dial(t, addr)
	resptest.Exchange(t, admin, "client kill user ann; auth admin secret", "-NOAUTH +OK")
	resptest.Exchange(t, ann, "auth ann secret; client kill user admin; multi; set a 1", "+OK -NOPERM +OK +QUEUED")
	resptest.Exchange(t, admin, "client kill user ann; get a", ":1 $-1")
	if _, err := ann.Read(); err == nil {
		t.Error("the connection is open")
	}
	logged, _ := os.ReadFile(file)
	if !regexp.MustCompile(`"user":"admin".*"action":"client\|kill","target":"user \\"ann\\": 1 connection","outcome":"done"`).Match(logged) {
		t.Errorf("%s", logged)
	}
}

func TestClientKillWithMaxAgeSparesYoungerConnections(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := resptest.Dial(t, resptest.NewStore(), nil)
		resptest.Exchange(t, c, "client kill maxage 9999 skipme no; client kill maxage 0; client kill maxage x", ":0 -ERR -ERR")
		waittest.Until(t, "the connection is a second old", func() bool { return resptest.Run(c, "client kill maxage 1 skipme no") == ":1\r\n" })
	})
}
