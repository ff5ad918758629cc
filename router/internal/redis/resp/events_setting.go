package resp

import (
	"encoding/binary"
	"strings"
	"sync"
	"time"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/relaypb"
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

// eventSetting is this router's default value of notify-keyspace-events. It starts as the value of
// --redis-notify-keyspace-events. A namespace can override it with a value in the access policy (events_stored.go).
//
// Such an override needs a feature level of at least level.Settings. In a cluster below that level, CONFIG SET
// changes the default instead. A client may send CONFIG SET to one router and subscribe on another. So routers
// exchange their defaults, and the newest wins.
type eventSetting struct {
	mu    sync.Mutex
	value eventClasses
	// stamp is the time of the CONFIG SET that set the value. Routers compare it to find the newest value. It is zero
	// while the value comes from the command-line flag.
	stamp uint64
}

func (s *eventSetting) classes() eventClasses {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.value
}

// set stores a new value of notify-keyspace-events. Routers exchange their values, and the highest timestamp wins.
// The new value must win even if this router's clock is behind. So set chooses a timestamp above any that this router
// has seen.
func (s *eventSetting) set(value eventClasses) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.value = value
	s.stamp = max(s.stamp+1, uint64(time.Now().UnixNano()))
}

const (
	encodedSettingBytes = 8 + 2
)

func (s *eventSetting) encode() []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	return binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint64(nil, s.stamp), uint16(s.value))
}

// adopt compares another router's value of notify-keyspace-events with the local value, and keeps the newer one. It
// returns true if local subscribers may have missed events. This is the case if the adopted value enables further
// events, and its timestamp is more than maxSettingDelay from this router's clock.
func (s *eventSetting) adopt(encoded []byte) (missed bool) {
	if len(encoded) < encodedSettingBytes {
		return false
	}
	stamp, value := binary.BigEndian.Uint64(encoded), eventClasses(binary.BigEndian.Uint16(encoded[8:]))
	s.mu.Lock()
	defer s.mu.Unlock()
	if stamp == 0 || stamp < s.stamp || (stamp == s.stamp && value <= s.value) {
		return false
	}
	missed = value&^s.value != 0 && time.Since(time.Unix(0, int64(stamp))).Abs() > maxSettingDelay
	s.stamp, s.value = stamp, value
	return missed
}

// syncEvents exchanges the value of notify-keyspace-events with all routers that answer in time.
func (s *Server) syncEvents() {
	op := &relaypb.Op{Verb: relaypb.Verb_VERB_SHARE_EVENT_SETTING, Payload: s.events.encode()}
	var result *relaypb.Result
	if s.config.Guard.StoresKeyspaceEvents() {
		// CONFIG SET no longer changes any router's default, so one answer from each router is enough.
		result = s.config.Mesh.Exchange(op)
	} else {
		result = s.config.Mesh.Start(op).Wait()
	}
	for _, encoded := range result.Names {
		s.adoptEvents(encoded)
	}
}

func (s *Server) adoptEvents(encoded []byte) {
	if s.events.adopt(encoded) {
		s.follower.reportGap(func(namespace string) bool {
			_, stored := s.config.Guard.Policy().KeyspaceEvents(namespace)
			return !stored
		})
	}
}
