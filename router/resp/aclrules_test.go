package resp

import (
	"bytes"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/access"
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
		"~a* +@read; ~b*":                  "on %R~b* %R~a*" + plain,
		"~a* +@read; ~a* +@write":          "on ~a*" + plain,
		"~a* +@all; resetkeys ~b*":         "on ~b*" + plain,
		"~a* +@read; %R&news +@pubsub off": "off %R~a* resetchannels %R&news +@all -@admin",
		"~* &* +@all; -@all":               "on resetchannels -@all",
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
		"~a*", "~a* +@read; +@write", "#secret", "<secret", ">secret >secret; <secret; <secret",
	} {
		if got, err := afterRules(&pdpb.User{Name: "u"}, calls); err == nil || strings.Contains(err.Error(), "secret") {
			t.Errorf("%s: %q, %v; want an error without the password", calls, got, err)
		}
	}
	if got, err := afterRules(&pdpb.User{Name: "u", Roles: []string{access.RoleAdmin}}, "-@all"); err == nil {
		t.Errorf("-@all succeeded, and the role still gives %q", got)
	}
}
