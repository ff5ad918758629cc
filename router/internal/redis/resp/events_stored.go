package resp

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// This file stores a value of notify-keyspace-events for each namespace, including the root. The values are kept in
// the access policy, beside the users and their rights. So they reach all routers, survive restarts, and are included
// in backups.

// eventClassesOf returns a namespace's value of notify-keyspace-events. The empty name means the root namespace.
func (s *Server) eventClassesOf(namespace string) eventClasses {
	return s.eventClassesUnder(s.config.Guard.Policy(), namespace)
}

func (s *Server) eventClassesUnder(p *access.Policy, namespace string) eventClasses {
	text, stored := p.KeyspaceEvents(namespace)
	if !stored {
		return s.defaultEvents
	}
	classes, _ := parseEventClasses(text) // the placement driver has validated the stored text
	return classes
}

// NoticePolicy must be called after the access policy has changed. "old" is the previous policy, and "silence" is how
// long the router had not heard from the placement driver.
//
// After a long silence, the new policy may have arrived late. If it enables further keyspace events, the subscribers
// may have missed some. NoticePolicy then disconnects those subscribers, so that they notice the gap.
func (s *Server) NoticePolicy(old *access.Policy, silence time.Duration) {
	if silence > maxPolicySilence {
		s.follower.reportGap(func(namespace string) bool {
			return s.eventClassesOf(namespace)&^s.eventClassesUnder(old, namespace) != 0
		})
	}
}

// eventStore saves the value of CONFIG SET notify-keyspace-events in the access policy.
type eventStore struct {
	// lock allows one change of the setting at a time. It also guards fullAt.
	lock chan struct{}
	// fullAt limits how often a namespace may change notify-keyspace-events. It maps a namespace's ID to the time at
	// which its token bucket is full again.
	fullAt map[uint64]time.Time
}

// set stores notify-keyspace-events for a connection's namespace, and returns its effect and the error reply or "".
// The caller has checked the user's rights.
func (e *eventStore) set(c *conn, classes eventClasses) (_ *guard.Effect, errText string) {
	config, n := &c.server.config, c.namespace.Namespace
	isStored := func() bool {
		text, stored := config.Guard.Policy().KeyspaceEvents(n.Name)
		own, _ := parseEventClasses(text)
		return stored && own.String() == classes.String()
	}
	// If the value is unchanged, do not contact the placement driver. Applications set the same value each time they
	// start.
	if isStored() {
		return nil, ""
	}
	select {
	case e.lock <- struct{}{}:
		defer func() { <-e.lock }()
	case <-time.After(config.CommandTimeout):
		return nil, "TRYAGAIN other changes of " + eventsSetting + " wait for the placement driver: check miructl cluster health"
	}
	if isStored() {
		return nil, ""
	}
	if !e.admit(n.ID, time.Now()) {
		return nil, fmt.Sprintf("TRYAGAIN %s changes too often: wait %v", eventsSetting, settingInterval)
	}
	// Edit the access policy under the router's own identity, because the user may lack the right to do so at the
	// placement driver.
	err := config.EditAccess(c.ctx, tlsconfig.NodeName, c.net.RemoteAddr().String(), storeEvents(n, classes.String()))
	switch {
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled):
		errText = "UNKNOWN " + eventsSetting + " may have been changed: " + err.Error()
	case err != nil:
		errText = errConfigSet([]byte(eventsSetting), status.Convert(err).Message())
	}
	return effectOfSetting(classes, err), errText
}

// admit reports whether a namespace's rate limit allows another change, and counts the change if so.
func (e *eventStore) admit(namespace uint64, now time.Time) bool {
	maps.DeleteFunc(e.fullAt, func(_ uint64, at time.Time) bool { return !at.After(now) })
	debt := max(0, e.fullAt[namespace].Sub(now)) + settingInterval
	if debt > settingBurst*settingInterval {
		return false
	}
	e.fullAt[namespace] = now.Add(debt)
	return true
}

func storeEvents(n guard.Namespace, classes string) func(*pdpb.AccessPolicy) error {
	return func(p *pdpb.AccessPolicy) error {
		if n.IsRoot() {
			p.KeyspaceEvents = &classes
			return nil
		}
		record := access.Find(p.Namespaces, n.Name)
		if record.GetId() != n.ID || record.Removing {
			return fmt.Errorf("namespace %s has been removed", n.Name)
		}
		record.KeyspaceEvents = &classes
		return nil
	}
}
