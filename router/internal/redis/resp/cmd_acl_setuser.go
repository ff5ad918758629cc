package resp

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
)

// ruleEdit applies the rules of one ACL SETUSER to a user, by translating them into Miruvor's permissions. The
// translation never gives more rights on a key or channel than Redis would.
type ruleEdit struct {
	user     *pdpb.User
	secretOf func(password string) (*pdpb.Secret, error)

	before, rules ruleSet
	// inferred is true if the user's previous ACL rules were not stored, or were invalid. In that case, rulesOf has
	// derived e.before from the user's rights.
	inferred bool
	named    ruleSet // the patterns and categories that this ACL SETUSER mentions
	changed  bool    // this ACL SETUSER has a rule about keys, channels or commands
}

func applyRules(u *pdpb.User, rules [][]byte, secretOf func(string) (*pdpb.Secret, error)) error {
	e := ruleEdit{user: u, secretOf: secretOf}
	e.before, e.inferred = rulesOf(u)
	e.rules, _ = rulesOf(u)
	for _, rule := range rules {
		if err := e.apply(string(rule)); err != nil {
			if bytes.IndexAny(rule, "><#!") == 0 {
				rule = []byte{rule[0], '.', '.', '.'} // hide the password, because clients log errors
			}
			return fmt.Errorf("Error in ACL SETUSER modifier '%s': %w", commands.Shown(rule, 128), err)
		}
	}
	return e.finish()
}

func (e *ruleEdit) apply(rule string) error {
	switch u, word := e.user, strings.ToLower(rule); {
	case word == "on", word == "off":
		u.Disabled = word == "off"
	case word == "nopass", word == "resetpass":
		u.Passwords = nil
		u.Anonymous = word == "nopass"
	case word == "reset":
		*u = pdpb.User{Name: u.Name, Disabled: true, Quota: u.Quota, Namespace: u.Namespace}
		*e = ruleEdit{user: u, secretOf: e.secretOf, before: e.before}
	case word == "", word == "sanitize-payload", word == "skip-sanitize-payload", word == "clearselectors":
	case rule[0] == '>', rule[0] == '<':
		return e.password(rule[1:], rule[0] == '>')
	case rule[0] == '#', rule[0] == '!':
		return errors.New("passwords are stored with a salt and a slow hash: give the password itself, after > or <")
	case len(u.Roles) > 0:
		return errors.New("the user has roles, which rules cannot change: use miructl, or start with reset")
	default:
		return e.right(rule)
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

// The method "right" applies one ACL rule about keys, channels or commands, such as ~app:* or +@read.
func (e *ruleEdit) right(rule string) error {
	e.changed = true
	word := strings.ToLower(rule)
	if long, ok := map[string]string{"allkeys": "~*", "allchannels": "&*", "allcommands": "+@all", "nocommands": "-@all"}[word]; ok {
		rule, word = long, long
	}
	switch {
	case word == "resetkeys", word == "resetchannels":
		reset := func(g *pdpb.Grant) bool { return g.Channel == (word == "resetchannels") }
		e.rules.patterns = slices.DeleteFunc(e.rules.patterns, reset)
		return nil
	case word[0] == '+', word[0] == '-':
		return e.commands(word)
	}
	g, err := parsePattern(rule)
	switch {
	case err != nil:
		return err
	case strings.ContainsAny(rule, ruleSeparators) && e.before.find(g) == nil:
		return errors.New("Syntax error: give each rule as an argument of its own, or use miructl role grant for a name with white space")
	}
	e.rules.add(g)
	e.named.add(g)
	if max(len(e.rules.patterns), len(e.named.patterns)) > maxPatterns {
		return fmt.Errorf("a user has at most %d patterns: use common prefixes", maxPatterns)
	}
	return nil
}

func (e *ruleEdit) commands(rule string) error {
	switch rule {
	// Accept and ignore these rules, because every user may run these commands anyway.
	case "+@connection", "+@transaction", "+@scripting", "+ping", "+info", "+select":
		return nil
	case "-@dangerous":
		rule = "-@admin"
	}
	c := allCategories
	if bit := slices.Index(categoryNames, rule[1:]); bit >= 0 {
		c = 1 << bit
	} else if rule[1:] != "@all" {
		return errors.New("rights apply to keys, not to single commands: use @all, @read, @write, @pubsub or @admin")
	}
	e.named.allowed |= c
	if rule[0] == '+' {
		e.rules.allowed |= c
		return nil
	}
	e.rules.allowed &^= c
	for _, p := range e.rules.patterns {
		p.Admin = p.Admin && c&adminCategory == 0
	}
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

var errRulesApart = errors.New("the rules behind this user's rights are not stored: " +
	"give its patterns and command categories in one ACL SETUSER, such as: resetkeys ~app:* +@read +@write")

func (e *ruleEdit) finish() error {
	if e.inferred && slices.ContainsFunc(e.rules.patterns, e.needsLostRule) {
		return errRulesApart
	}
	if e.changed {
		e.user.Grants = e.rules.stored()
	}
	return nil
}

// needsLostRule is called for a user whose rights are stored, but whose original ACL rules are not. It reports
// whether the effect of this ACL SETUSER on the pattern p depends on those lost rules.
//
// For example, the right to read the key k may stem from "~k +@read" or from "%R~k +@all". Adding +@write would allow
// writes in the first case, but not in the second.
func (e *ruleEdit) needsLostRule(p *pdpb.Grant) bool {
	if e.named.find(p) != nil {
		return e.named.allowed == 0 && access.RightsOf(e.rules.limit(p)) == 0
	}
	gained := e.rules.allowed &^ e.before.allowed
	return !p.Channel && gained&(readCategory|writeCategory) != 0
}
