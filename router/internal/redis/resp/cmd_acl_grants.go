package resp

import (
	"bytes"
	"slices"
	"strings"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// category is a bit set of the Redis ACL categories that Miruvor enforces: @read, @write, @admin and @pubsub.
type category uint8

const (
	readCategory category = 1 << iota
	writeCategory
	adminCategory
	pubsubCategory
	allCategories = readCategory | writeCategory | adminCategory | pubsubCategory
)

// categoryNames holds the name of each category, in the order of the category bits.
var categoryNames = []string{"@read", "@write", "@admin", "@pubsub"}

// ruleSet is a user's ACL rules in Redis's form. It lists the key and channel patterns separately from the allowed
// command categories.
//
// Miruvor enforces only grants (permission entries). For example, "~k +@read" becomes a grant to read k. Grants alone
// lose information: after -@all there are none, yet a later +@all must bring back the old patterns. So the rules are
// also stored as text, in an extra grant without rights. This grant is called the note. Unlike a new field, it needs
// no feature level, because every release already stores and ignores such a grant (L12).
//
// The note omits @admin unless the user really is an administrator. With a leftover @admin, merely adding a pattern
// could turn the user into an administrator.
type ruleSet struct {
	// patterns are the ACL's key and channel patterns. A pattern gives access only together with a command category
	// in s.allowed. For example, writing a key also needs @write.
	patterns []*pdpb.Grant
	allowed  category
}

const (
	notePrefix = "ACL rules: "
	// ruleSeparators are the bytes that Redis refuses in a pattern.
	ruleSeparators = " \t\n\v\f\r\x00"
)

// rulesOf returns a user's Redis ACL rules. They are stored as text in the last of the user's grants. If that text is
// missing or contradicts the other grants, rulesOf infers the narrowest rules that give the same rights.
func rulesOf(u *pdpb.User) (rules ruleSet, inferred bool) {
	if n := len(u.Grants); n > 0 {
		noted, ok := parseNote(u.Grants[n-1])
		if ok && slices.EqualFunc(noted.grants(), u.Grants[:n-1], sameGrant) {
			return noted, false
		}
	}
	for _, g := range u.Grants {
		if access.RightsOf(g) != 0 {
			rules.add(g)
			rules.allowed |= categoriesOf(g)
		}
	}
	return rules, len(rules.patterns) > 0
}

func parseNote(g *pdpb.Grant) (rules ruleSet, ok bool) {
	text, ok := strings.CutPrefix(string(g.Prefix), notePrefix)
	if !ok || access.RightsOf(g) != 0 {
		return rules, false
	}
	var e ruleEdit
	for rule := range strings.SplitSeq(text, " ") {
		if rule == "" || e.right(rule) != nil {
			return rules, false
		}
	}
	return e.rules, true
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
	if administers(g) {
		c |= adminCategory
	}
	return c
}

// find returns the pattern that covers the same keys or channels as the given grant, or nil.
func (s *ruleSet) find(g *pdpb.Grant) *pdpb.Grant {
	for _, p := range s.patterns {
		if sameScope(p, g) {
			return p
		}
	}
	return nil
}

// add adds the rights in g to the ACL pattern for the same keys or channels. It creates that pattern if there is
// none.
func (s *ruleSet) add(g *pdpb.Grant) {
	p := s.find(g)
	if p == nil {
		p = scopeOf(g)
		s.patterns = append(s.patterns, p)
	}
	p.Admin = p.Admin || g.Admin
	p.Read = p.Read || g.Read || g.Admin
	p.Write = p.Write || g.Write || g.Admin
}

// stored converts the ACL rules into the grants that are saved for the user. The conversion loses details that a later
// ACL SETUSER needs. So the rules are also saved as text, in an extra grant without rights. The extra grant is left out
// if the user already has the maximum number of grants.
func (s *ruleSet) stored() []*pdpb.Grant {
	grants, allowed := s.grants(), s.allowed
	if !slices.ContainsFunc(grants, administers) {
		allowed &^= adminCategory
	}
	var rules []string
	for _, p := range s.patterns {
		rules = append(rules, aclPattern(p))
	}
	for bit, name := range categoryNames {
		if allowed&(1<<bit) != 0 {
			rules = append(rules, "+"+name)
		}
	}
	if len(rules) == 0 || len(grants) == maxPatterns {
		return grants
	}
	return append(grants, &pdpb.Grant{Exact: true, Prefix: []byte(notePrefix + strings.Join(rules, " "))})
}

func (s *ruleSet) grants() (grants []*pdpb.Grant) {
	for _, p := range s.patterns {
		if g := s.limit(p); access.RightsOf(g) != 0 {
			grants = append(grants, g)
		}
	}
	return grants
}

// limit returns a copy of the ACL pattern p with only the rights that the user's command categories allow. For
// example, without @write a key pattern gives no right to write.
func (s *ruleSet) limit(p *pdpb.Grant) *pdpb.Grant {
	read, write := readCategory, writeCategory
	if p.Channel {
		read, write = pubsubCategory, pubsubCategory
	}
	g := scopeOf(p)
	g.Read = p.Read && s.allowed&read != 0
	g.Write = p.Write && s.allowed&write != 0
	g.Admin = g.Read && g.Write && (p.Admin || (coversAllKeys(p) && s.allowed&adminCategory != 0))
	return g
}

func scopeOf(g *pdpb.Grant) *pdpb.Grant {
	return &pdpb.Grant{Channel: g.Channel, Exact: g.Exact, Prefix: g.Prefix}
}

func sameScope(a, b *pdpb.Grant) bool {
	return a.Channel == b.Channel && a.Exact == b.Exact && bytes.Equal(a.Prefix, b.Prefix)
}

func sameGrant(a, b *pdpb.Grant) bool {
	return sameScope(a, b) && access.RightsOf(a) == access.RightsOf(b)
}

func coversAllKeys(g *pdpb.Grant) bool { return !g.Channel && !g.Exact && len(g.Prefix) == 0 }

func administers(g *pdpb.Grant) bool { return g.Admin && coversAllKeys(g) }
