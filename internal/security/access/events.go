package access

import (
	"fmt"
	"strings"

	"github.com/miruvor/miruvor/proto/pdpb"
)

// EventLetters are the letters that Redis's setting notify-keyspace-events accepts, except "A", which is short for
// several of them.
const EventLetters = "g$lshzxetdnKEm"

// CheckKeyspaceEvents returns an error if the text is not a valid value of notify-keyspace-events.
func CheckKeyspaceEvents(classes string) error {
	const letters = "A" + EventLetters
	if len(classes) > len(letters) || strings.Trim(classes, letters) != "" {
		return fmt.Errorf("the keyspace events are %.32q: give letters of %s, each at most once, such as KEA", classes, letters)
	}
	return nil
}

// KeyspaceEvents returns the stored notify-keyspace-events setting of a namespace. The empty name means the root
// namespace. The policy may be nil.
func (p *Policy) KeyspaceEvents(namespace string) (classes string, stored bool) {
	var value *string
	switch {
	case p == nil:
	case namespace == "":
		value = p.record.KeyspaceEvents
	case p.namespaces[namespace] != nil:
		value = p.namespaces[namespace].KeyspaceEvents
	}
	if value == nil {
		return "", false
	}
	return *value, true
}

func validateKeyspaceEvents(record *pdpb.AccessPolicy) error {
	for _, n := range record.Namespaces {
		if err := CheckKeyspaceEvents(n.GetKeyspaceEvents()); err != nil {
			return fmt.Errorf("namespace %q: %w", n.Name, err)
		}
	}
	return CheckKeyspaceEvents(record.GetKeyspaceEvents())
}

func sameEvents(a, b *string) bool { return a == b || (a != nil && b != nil && *a == *b) }

func describeEvents(classes *string) string {
	if classes == nil {
		return ""
	}
	return fmt.Sprintf(" keyspace_events=%q", *classes)
}
