package backup

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
)

var (
	closedShop  = &kvpb.Gate{Prefix: []byte("{__ns:shop__}"), Kind: kvpb.GateKind_GATE_KIND_CLOSED, NamespaceId: 1}
	loadingShop = &kvpb.Gate{Prefix: []byte("__ns:shop__:"), Kind: kvpb.GateKind_GATE_KIND_LOADING, NamespaceId: 1}
)

type gatedCutter struct {
	gate *kvpb.Gate
	held int
}

func (c *gatedCutter) CreateCut(context.Context) (client.Cut, error) {
	c.held++
	return client.Cut{Gates: []*kvpb.Gate{c.gate}}, nil
}

func (c *gatedCutter) ReleaseCut(context.Context, []byte) error {
	c.held--
	return nil
}

func TestABackupNeverRecordsALayoutThatItsCutContradicts(t *testing.T) {
	shop := func(fields string) []byte { return []byte(`{"namespaces":[{"name":"shop","id":"1"` + fields + `}]}`) }
	waittest.InVirtualTime(t, func(t *testing.T) {
		for gate, current := range map[*kvpb.Gate]string{closedShop: `,"spread":true`, loadingShop: `,"spreading":{}`} {
			from, attached := &gatedCutter{gate: gate}, Attachments{NamespacesAttachment: shop("")}
			if _, err := MatchingCut(t.Context(), from, from.CreateCut, attached, func() {}); !errors.Is(err, ErrLayoutUnknown) {
				t.Errorf("%v, and the policy stays old: %v", gate, err)
			}
			_, err := MatchingCut(t.Context(), from, from.CreateCut, attached, func() { attached[NamespacesAttachment] = shop(current) })
			if err != nil || from.held != 1 {
				t.Errorf("%v, and the policy is read again: %v, with %d cuts", gate, err, from.held)
			}
		}
	})
}

func TestACutHidesExactlyOneLayoutDuringASwitch(t *testing.T) {
	got := fmt.Sprint(hiddenLayouts([]*kvpb.Gate{closedShop, loadingShop}), hiddenLayouts([]*kvpb.Gate{closedShop}))
	if got != "[{shop true}] [{shop false}]" {
		t.Errorf("before and after the seal: %s", got)
	}
}
