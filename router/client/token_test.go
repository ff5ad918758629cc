package client_test

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
)

func TestARefusedCallIsRepeatedForANewTokenAndNamesTheFailureOfItsSource(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		var reads atomic.Int32
		source := client.TokenFunc(func(context.Context) (string, error) {
			if n := reads.Add(1); n <= 2 {
				return strings.Repeat("t", int(n)), nil
			}
			return "", errors.New("the vault is sealed")
		})
		f := start(t, newData())
		f.refuseAll(kvpb.Reason_REASON_UNAUTHENTICATED)
		_, _, err := open(t, client.Options{TokenSource: source}, f).Get(t.Context(), []byte("k"))
		if !errors.Is(err, client.ErrRefused) || !strings.Contains(err.Error(), "sealed") || reads.Load() != 3 {
			t.Errorf("after %d reads: %v", reads.Load(), err)
		}
	})
}
