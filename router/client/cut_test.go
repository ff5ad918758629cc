package client_test

import (
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/router/client"
)

// The fake router knows no cuts.
func TestAServerThatDoesNotKnowACallRefusesIt(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		d := newData()
		d.Put("k", "present")
		c := open(t, client.Options{}, start(t, d), start(t, d))
		_, err := c.CreateCut(t.Context())
		failures := []error{err}
		for _, err := range c.Scan(t.Context(), client.Range{Cut: []byte("token")}) {
			failures = append(failures, err)
		}
		for _, err := range failures {
			if len(failures) != 2 || err == nil || !strings.Contains(err.Error(), "refused UNIMPLEMENTED: the server is not a router") {
				t.Errorf("got %v", failures)
			}
		}
	})
}
