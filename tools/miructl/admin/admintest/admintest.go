// Package admintest gives tests an admin.Cluster and an admin.Terminal, so that they can run the long commands of
// miructl without a command line and without starting processes.
package admintest

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/internal/clustertest"
	"github.com/miruvor/miruvor/tools/miructl/admin"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

// Cluster is an empty cluster with a real router and a fake placement driver. It ends with the test.
type Cluster struct {
	clustertest.Cluster
	Driver *Driver
	Admin  *admin.Cluster
}

// New starts a cluster whose placement driver has the users and namespaces of a policy, which may be nil.
func New(t *testing.T, policy *pdpb.AccessPolicy) Cluster {
	t.Helper()
	keys := clustertest.New(t)
	driver := startDriver(t, keys.Addr, policy)
	anonymous := func() (access.Credentials, error) { return access.Credentials{}, nil }
	return Cluster{keys, driver, &admin.Cluster{Endpoints: []string{driver.addr}, Timeout: time.Minute, Credentials: anonymous}}
}

// ExpectExit fails the test unless the error leads to the given exit code, and its message contains the given text.
func ExpectExit(t *testing.T, err error, code int, text string) {
	t.Helper()
	if err == nil || exit.CodeOf(t.Context(), err) != code || !strings.Contains(err.Error(), text) {
		t.Fatalf("got the error %v, want one with exit code %d and %q", err, code, text)
	}
}

// Terminal is a fake terminal for tests. It prints nothing, and refuses every request for confirmation.
type Terminal struct{}

// Warnf prints nothing.
func (*Terminal) Warnf(string, ...any) {}

// Confirm always refuses. Its error includes the words that the user was asked to type.
func (*Terminal) Confirm(words string) error {
	return exit.Misuse(errors.New("not confirmed: " + words))
}

// Notef prints nothing.
func (*Terminal) Notef(string, ...any) {}

// ShowBytes shows nothing.
func (*Terminal) ShowBytes(int64, func() int64) func() { return func() {} }

// ShowKeys shows nothing.
func (*Terminal) ShowKeys(string, int64, func() int64) func() { return func() {} }

// BeginStep shows nothing.
func (*Terminal) BeginStep(string, int64, func() int64) func() { return func() {} }
