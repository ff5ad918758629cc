package console

import (
	"crypto/rand"
	"crypto/sha256"
	"maps"
	"sync"
	"time"
)

const (
	maxSessions = 1024
	// maxUserSessions bounds the sessions of one user, so that one user's logins cannot evict the sessions of others.
	maxUserSessions = 16
	sessionIdle     = 30 * time.Minute
	sessionLife     = 12 * time.Hour
)

// sessions holds the console's login sessions, which let a browser keep a random token instead of a password. The
// router stores each session's credentials, and checks them again on each call. Changing the password or disabling
// the user therefore ends the session at once.
//
// The token is sent in a header, not in a cookie. A browser would send a cookie to every other port of the host too,
// and would attach it to requests made by other pages.
type sessions struct {
	now func() time.Time

	mu   sync.Mutex
	open map[sessionKey]*session
}

// sessionKey is the hash of a session's token. Sessions are looked up by hash, so that the duration of a lookup
// reveals nothing about the tokens.
type sessionKey [sha256.Size]byte

type session struct {
	user, authorization string
	began, used         time.Time
}

func newSessions(now func() time.Time) *sessions {
	return &sessions{now: now, open: map[sessionKey]*session{}}
}

// begin starts a login session, and returns its token. If there are too many sessions, it ends the least recently
// used one.
func (s *sessions) begin(user, authorization string) string {
	token := rand.Text()
	now := s.now()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.makeRoom(maxUserSessions, func(other *session) bool { return other.user == user })
	s.makeRoom(maxSessions, func(*session) bool { return true })
	s.open[keyOf(token)] = &session{user: user, authorization: authorization, began: now, used: now}
	return token
}

// makeRoom evicts the least recently used of the matching sessions, if their number has reached the limit. The caller
// must hold s.mu.
func (s *sessions) makeRoom(limit int, matches func(*session) bool) {
	var oldest sessionKey
	n := 0
	for key, other := range s.open {
		if !matches(other) {
			continue
		}
		if n == 0 || other.used.Before(s.open[oldest].used) {
			oldest = key
		}
		n++
	}
	if n >= limit {
		delete(s.open, oldest)
	}
}

// use looks up a login session by its token, and restarts the session's idle timeout. It returns the credentials that
// the user logged in with, in the form of an Authorization header.
func (s *sessions) use(token string) (authorization string, ok bool) {
	now := s.now()
	s.mu.Lock()
	defer s.mu.Unlock()
	found := s.open[keyOf(token)]
	if found == nil || found.expired(now) {
		return "", false
	}
	found.used = now
	return found.authorization, true
}

func (s *sessions) end(token string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.open, keyOf(token))
}

// dropExpired removes the expired login sessions, so that their credentials do not stay in memory.
func (s *sessions) dropExpired() {
	now := s.now()
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.open, func(_ sessionKey, one *session) bool { return one.expired(now) })
}

func (s *sessions) count() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.open)
}

func (s *session) expired(now time.Time) bool {
	return now.Sub(s.used) > sessionIdle || now.Sub(s.began) > sessionLife
}

func keyOf(token string) sessionKey { return sha256.Sum256([]byte(token)) }
