package resp

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/miruvor/miruvor/internal/access"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// category is a set of the command categories that correspond to rights.
type category uint8

const (
	readCategory category = 1 << iota
	writeCategory
	adminCategory
	pubsubCategory
	allCategories = readCategory | writeCategory | adminCategory | pubsubCategory
)

// ruleEdit applies the rules of one ACL SETUSER.
//
// Redis stores patterns and command categories apart, and allows what both allow. A grant
// stores only that result, so rules whose effect would depend on the lost part are refused. A
// user never gets more rights on a key or channel than Redis would give.
type ruleEdit struct {
	user     *pdpb.User
	secretOf func(password string) (*pdpb.Secret, error)

	before   category      // that the stored grants use
	allowed  category      // after the rules so far
	removed  category      // by a rule, and not added again
	explicit bool          // a rule named a category
	added    []*pdpb.Grant // with the rights of the pattern alone
}

func applyRules(u *pdpb.User, rules [][]byte, secretOf func(string) (*pdpb.Secret, error)) error {
	e := ruleEdit{user: u, secretOf: secretOf}
	for _, g := range u.Grants {
		e.before |= categoriesOf(g)
	}
	e.allowed = e.before
	for _, rule := range rules {
		if err := e.apply(string(rule)); err != nil {
			if bytes.IndexAny(rule, "><#!") == 0 {
				rule = []byte{rule[0], '.', '.', '.'} // clients log errors
			}
			return fmt.Errorf("Error in ACL SETUSER modifier '%s': %w", shown(rule, 128), err)
		}
	}
	return e.finish()
}

func categoriesOf(g *pdpb.Grant) (c category) {
	if g.Channel {
		return pubsubCategory
	}
	if g.Read || g.Admin {
		c |= readCategory
	}
	if g.Write || g.Admin {
		c |= writeCategory
	}
	if g.Admin && coversAllKeys(g) {
		c |= adminCategory
	}
	return c
}

func coversAllKeys(g *pdpb.Grant) bool { return !g.Channel && !g.Exact && len(g.Prefix) == 0 }

func (e *ruleEdit) apply(rule string) error {
	switch u, word := e.user, strings.ToLower(rule); {
	case word == "on", word == "off":
		u.Disabled = word == "off"
	case word == "nopass", word == "resetpass":
		u.Passwords, u.Anonymous = nil, word == "nopass"
	case word == "reset":
		*u = pdpb.User{Name: u.Name, Disabled: true, Quota: u.Quota}
		*e = ruleEdit{user: u, secretOf: e.secretOf}
	case word == "", word == "sanitize-payload", word == "skip-sanitize-payload", word == "clearselectors":
	case rule[0] == '>', rule[0] == '<':
		return e.password(rule[1:], rule[0] == '>')
	case rule[0] == '#', rule[0] == '!':
		return errors.New("passwords are stored with a salt and a slow hash: give the password itself, after > or <")
	case len(u.Roles) > 0:
		return errors.New("the user has roles, which rules cannot change: use miructl, or start with reset")
	default:
		return e.right(rule, word)
	}
	return nil
}

func (e *ruleEdit) password(password string, add bool) error {
	secret, err := e.secretOf(password)
	if err != nil {
		return err
	}
	u := e.user
	switch i := slices.IndexFunc(u.Passwords, func(s *pdpb.Secret) bool { return s.Id == secret.Id }); {
	case add && i < 0:
		u.Passwords = append(u.Passwords, secret)
	case !add && i < 0:
		return errors.New("the user does not have this password")
	case !add:
		u.Passwords = slices.Delete(u.Passwords, i, i+1)
	}
	u.Anonymous = u.Anonymous && !add
	return nil
}

// right applies a rule about keys, channels or commands; word is the rule in lower case.
func (e *ruleEdit) right(rule, word string) error {
	if long, ok := map[string]string{"allkeys": "~*", "allchannels": "&*", "allcommands": "+@all", "nocommands": "-@all"}[word]; ok {
		rule, word = long, long
	}
	switch {
	case word == "resetkeys", word == "resetchannels":
		reset := func(g *pdpb.Grant) bool { return g.Channel == (word == "resetchannels") }
		e.user.Grants, e.added = slices.DeleteFunc(e.user.Grants, reset), slices.DeleteFunc(e.added, reset)
		return nil
	case word[0] == '+', word[0] == '-':
		return e.commands(word)
	}
	g, err := parsePattern(rule)
	if err == nil {
		e.added = append(e.added, g)
	}
	return err
}

func (e *ruleEdit) commands(rule string) error {
	switch rule {
	case "+@connection", "+@transaction", "+@scripting", "+ping", "+info", "+select": // every user has these
		return nil
	case "-@dangerous":
		rule = "-@admin"
	}
	c := map[string]category{"@all": allCategories, "@read": readCategory, "@write": writeCategory, "@admin": adminCategory, "@pubsub": pubsubCategory}[rule[1:]]
	switch {
	case c == 0:
		return errors.New("rights apply to keys, not to single commands: use @all, @read, @write, @pubsub or @admin")
	case rule[0] == '+':
		e.allowed, e.removed = e.allowed|c, e.removed&^c
	default:
		e.allowed, e.removed = e.allowed&^c, e.removed|c
	}
	e.explicit = true
	return nil
}

// parsePattern reads ~key or &channel, with an optional %R, %W or %RW before it.
func parsePattern(rule string) (*pdpb.Grant, error) {
	at := strings.IndexAny(rule, "~&")
	mode := strings.ToUpper(rule[:max(0, at)])
	if at < 0 || !slices.Contains([]string{"", "%R", "%W", "%RW", "%WR"}, mode) {
		return nil, errors.New("Syntax error")
	}
	g := &pdpb.Grant{Channel: rule[at] == '&', Read: mode != "%W", Write: mode != "%R", Exact: true}
	for i := at + 1; i < len(rule); i++ {
		switch c, last := rule[i], i == len(rule)-1; {
		case c == '*' && last:
			g.Exact = false
		case c == '*', c == '?', c == '[':
			return nil, errors.New("a pattern is a whole name, or a prefix followed by one *")
		case c == '\\' && !last:
			i++
			g.Prefix = append(g.Prefix, rule[i])
		default:
			g.Prefix = append(g.Prefix, c)
		}
	}
	return g, nil
}

var errRulesApart = errors.New("give the user's patterns and command categories in one ACL SETUSER, such as: resetkeys ~app:* +@read +@write")

// finish limits the stored and the new patterns to the categories.
func (e *ruleEdit) finish() error {
	var grants []*pdpb.Grant
	for _, g := range slices.Concat(e.added, e.user.Grants) {
		isNew := slices.Contains(e.added, g)
		if isNew {
			g.Admin = coversAllKeys(g) && g.Read && g.Write
			restrict(g, ^e.allowed)
		} else {
			restrict(g, e.removed)
		}
		i := slices.IndexFunc(grants, func(h *pdpb.Grant) bool {
			return g.Channel == h.Channel && g.Exact == h.Exact && bytes.Equal(g.Prefix, h.Prefix)
		})
		switch empty := access.RightsOf(g) == 0; {
		case isNew && empty && !e.explicit, !isNew && i < 0 && e.mightWiden(g):
			return errRulesApart
		case i >= 0:
			h := grants[i]
			h.Read, h.Write, h.Admin = h.Read || g.Read, h.Write || g.Write, h.Admin || g.Admin
		case !empty:
			grants = append(grants, g)
		}
	}
	e.user.Grants = grants
	return nil
}

// mightWiden reports whether a new category could add a right to a stored grant.
func (e *ruleEdit) mightWiden(g *pdpb.Grant) bool {
	gained := e.allowed &^ e.before
	return !g.Channel && gained&(readCategory|writeCategory) != 0 || coversAllKeys(g) && gained&adminCategory != 0
}

// restrict removes the rights of some categories from a grant.
func restrict(g *pdpb.Grant, without category) {
	read, write := readCategory, writeCategory
	if g.Channel {
		read, write = pubsubCategory, pubsubCategory
	}
	if g.Admin && without&(read|write|adminCategory) != 0 {
		g.Read, g.Write, g.Admin = true, true, false
	}
	g.Read, g.Write = g.Read && without&read == 0, g.Write && without&write == 0
}
