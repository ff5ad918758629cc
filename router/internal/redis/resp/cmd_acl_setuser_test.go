package resp

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// afterRules applies calls of ACL SETUSER, separated by semicolons. It returns the user's rules
// as ACL LIST shows them.
func afterRules(u *pdpb.User, calls string) (string, error) {
	for call := range strings.SplitSeq(calls, ";") {
		err := applyRules(u, bytes.Fields([]byte(call)), func(password string) (*pdpb.Secret, error) { return &pdpb.Secret{Id: password}, nil })
		if err != nil {
			return "", err
		}
	}
	p := access.Compile(&pdpb.AccessPolicy{Users: []*pdpb.User{u}})
	return strings.TrimPrefix(aclLine(p.User("u")), "user u "), nil
}

func TestACLRulesBecomeGrants(t *testing.T) {
	const plain = " resetchannels +@all -@admin"
	for calls, want := range map[string]string{
		"allkeys allchannels allcommands":  "on ~* &* +@all",
		"~* +@all; ~* +@all":               "on ~* resetchannels +@all",
		"~* +@all -@dangerous":             "on ~*" + plain,
		"~* +@all; -@write":                "on %R~*" + plain,
		"%R~* +@all":                       "on %R~*" + plain,
		"+@read ~A:* &news":                "on %R~A:*" + plain,
		`%W~log:* ~a\*b +@all`:             `on %W~log:* ~a\*b` + plain,
		"%R~a* %W~a* +@all":                "on ~a*" + plain,
		"~a* +@read; ~b*":                  "on %R~a* %R~b*" + plain,
		"~a* +@read; ~a* +@write":          "on ~a*" + plain,
		"~a* +@all; resetkeys ~b*":         "on ~b*" + plain,
		"~a* +@read; %R&news +@pubsub off": "off %R~a* resetchannels %R&news +@all -@admin",
		"~* &* +@all; -@all":               "on ~* &* -@all",
		"~* +@all; -@all; +@all":           "on ~* resetchannels +@all",
		"~a* +@all; -@all; +@all":          "on ~a*" + plain,
		"%R~a* +@all; ~b*":                 "on %R~a* ~b*" + plain,
		"~a* +@all; resetkeys ~*":          "on ~*" + plain,
		"~* +@all nopass; reset":           "off resetchannels -@all",
		"nopass; >secret":                  "on resetchannels -@all",
	} {
		for _, rules := range []string{calls, want} { // what LIST shows creates the same user
			if got, err := afterRules(&pdpb.User{Name: "u"}, rules); got != want {
				t.Errorf("%s: %q, %v; want %q", rules, got, err, want)
			}
		}
	}
}

func TestACLRulesWithoutAnEquivalentAreRefused(t *testing.T) {
	for _, calls := range []string{
		"~a*b +@all", "~a? +@all", "~* +get", "~* +@all -del", "~* +@all -@scripting", "(~a* +@read)", "%X~a", "bogus",
		"#secret", "<secret", ">secret >secret; <secret; <secret",
	} {
		if got, err := afterRules(&pdpb.User{Name: "u"}, calls); err == nil || strings.Contains(err.Error(), "secret") {
			t.Errorf("%s: %q, %v; want an error without the password", calls, got, err)
		}
	}
	if got, err := afterRules(&pdpb.User{Name: "u", Roles: []string{access.RoleAdmin}}, "-@all"); err == nil {
		t.Errorf("-@all succeeded, and the role still gives %q", got)
	}
}

func TestAPatternWithWhiteSpaceIsRefusedUnlessTheUserHasIt(t *testing.T) {
	for _, name := range []string{"a b", "a\tb", "a\nb", "a\x00b"} {
		u, rules := &pdpb.User{Name: "u"}, [][]byte{[]byte("reset"), []byte("~" + name + "*"), []byte("+@all")}
		if applyRules(u, rules, nil) == nil {
			t.Errorf("%q is accepted", name)
		}
		u.Grants = []*pdpb.Grant{{Prefix: []byte(name), Read: true}}
		err := applyRules(u, rules, nil)
		if got, _ := afterRules(u, "on"); err != nil || !strings.HasPrefix(got, "on ~a?b* ") {
			t.Errorf("%q: %q, %v", name, got, err)
		}
	}
}

// The grants were written by an older router, or changed through the placement driver.
func TestRulesAreInferredFromGrantsWithoutAMatchingNote(t *testing.T) {
	outdated := &pdpb.Grant{Exact: true, Prefix: []byte(notePrefix + "~* +@read +@write")}
	for calls, want := range map[string]string{
		"~b*":          "on %R~a* %R~b*",
		"~a* +@all":    "on ~a*",
		"-@all; +@all": "on %R~a*",
		"off; +@write": "",
		"&news":        "",
	} {
		for _, note := range [][]*pdpb.Grant{nil, {outdated}} {
			got, err := afterRules(&pdpb.User{Name: "u", Grants: append([]*pdpb.Grant{{Prefix: []byte("a"), Read: true}}, note...)}, calls)
			if got, _, _ = strings.Cut(got, " resetchannels"); got != want {
				t.Errorf("%s: %q, %v; want %q", calls, got, err, want)
			}
		}
	}
}

func TestRandomACLRulesGiveTheRightsOfRedis(t *testing.T) {
	redis := redistest.Dial(t, redistest.Redis(t))
	all := strings.Fields(`~a* %R~a* %W~a* ~ab %RW~b* %R~* %W~* ~a\* allkeys resetkeys &a* &b allchannels resetchannels reset
		+@all +@all -@all +@read -@read +@write -@write +@pubsub -@pubsub +@admin -@admin -@dangerous allcommands nocommands`)
	for seed := range uint64(200) {
		r, u, history := rand.New(rand.NewPCG(seed, 0)), &pdpb.User{Name: "u"}, ""
		redis.Do("acl", "setuser", "u", "reset")
		for range 8 {
			var rules []string
			for range 1 + r.IntN(3) {
				rules = append(rules, all[r.IntN(len(all))])
			}
			if redis.Do(append([]string{"acl", "setuser", "u"}, rules...)...)[0] == '-' {
				continue // a needless pattern after *
			}
			history += fmt.Sprint(rules)
			if _, err := afterRules(u, strings.Join(rules, " ")); err != nil {
				t.Fatalf("%s: %v", history, err)
			}
			compareRights(t, redis, u, history)
		}
	}
}

func compareRights(t *testing.T, redis *redistest.Conn, record *pdpb.User, history string) {
	t.Helper()
	u := access.Compile(&pdpb.AccessPolicy{Users: []*pdpb.User{record}}).User("u")
	allowed := map[string]bool{}
	for _, name := range []string{"a*", "ab", "ac", "b", "c"} {
		allowed["get "+name] = u.Key(access.Read, []byte(name))
		allowed["del "+name] = u.Key(access.Write, []byte(name))
		allowed["subscribe "+name] = u.Channel(access.Read, []byte(name))
		allowed["publish "+name+" x"] = u.Channel(access.Write, []byte(name))
	}
	if u.Administers() { // which takes more than in Redis
		allowed["acl list"] = true
	}
	commands := slices.Sorted(maps.Keys(allowed))
	redis.Send("acl dryrun u " + strings.Join(commands, "\r\nacl dryrun u ") + "\r\n")
	for _, command := range commands {
		if reply := redis.Answer(); allowed[command] != (reply == "+OK\r\n") {
			t.Fatalf("after %s, %s: allowed here: %v; Redis: %q", history, command, allowed[command], reply)
		}
	}
}
