package resp

import (
	"strings"

	"github.com/miruvor/miruvor/internal/security/access"
)

// eventClasses is a value of notify-keyspace-events. Each bit stands for a letter of classLetters.
type eventClasses uint16

// classLetters lists the letters of notify-keyspace-events in the order in which Redis prints them. The order must
// not change: a letter's position is its bit in eventClasses, and routers exchange those bits.
const classLetters = access.EventLetters

const (
	classGeneric   eventClasses = 1 << 0
	classString    eventClasses = 1 << 1
	classList      eventClasses = 1 << 2
	classSet       eventClasses = 1 << 3
	classHash      eventClasses = 1 << 4
	classSortedSet eventClasses = 1 << 5
	classExpired   eventClasses = 1 << 6
	classEvicted   eventClasses = 1 << 7
	classStream    eventClasses = 1 << 8
	classNew       eventClasses = 1 << 10
	classKeyspace  eventClasses = 1 << 11
	classKeyevent  eventClasses = 1 << 12
	// classesOfA are the event classes for which the letter A stands.
	classesOfA eventClasses = 1<<10 - 1
)

func parseEventClasses[T string | []byte](text T) (classes eventClasses, ok bool) {
	for i := range len(text) {
		switch bit := strings.IndexByte(classLetters, text[i]); {
		case text[i] == 'A':
			classes |= classesOfA
		case bit < 0:
			return 0, false
		default:
			classes |= 1 << bit
		}
	}
	return classes, true
}

func (c eventClasses) String() string {
	var text []byte
	if c&classesOfA == classesOfA {
		text = append(text, 'A')
		c &^= classesOfA | classNew // as in Redis 7.0, the letter n is not printed together with A
	}
	for bit := range len(classLetters) {
		if c&(1<<bit) != 0 {
			text = append(text, classLetters[bit])
		}
	}
	return string(text)
}

// enabled reports whether any event is sent.
func (c eventClasses) enabled() bool {
	const sent = classGeneric | classString | classList | classSet | classHash | classSortedSet | classExpired | classEvicted | classStream
	return c&(classKeyspace|classKeyevent) != 0 && c&sent != 0
}
