package placement

import (
	"slices"
	"testing"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestARouterIsLocatedByProcessMachineAndLabels(t *testing.T) {
	const zone, rack = 1, 2
	in := func(zone, rack string) map[string]string { return map[string]string{"zone": zone, "rack": rack} }
	zones, none := [3]map[string]string{in("a", "1"), in("a", "2"), in("b", "1")}, [3]map[string]string{}
	apart, together := [3]string{"x", "y", "z"}, [3]string{"x", "x", "x"}
	for name, c := range map[string]struct {
		router  *pdpb.RouterTraffic
		kernels [3]string
		labels  [3]map[string]string
		want    []Nearness
	}{
		"nothing in common":    {&pdpb.RouterTraffic{Kernel: "w"}, apart, none, []Nearness{0, 0, 0}},
		"its own labels":       {&pdpb.RouterTraffic{Labels: in("a", "1")}, apart, zones, []Nearness{rack, zone, 0}},
		"an empty label":       {&pdpb.RouterTraffic{Labels: in("", "2")}, apart, zones, []Nearness{0, rack, 0}},
		"a store corrects it":  {&pdpb.RouterTraffic{Kernel: "x", Labels: in("b", "")}, apart, zones, []Nearness{SameMachine, zone, 0}},
		"one machine":          {&pdpb.RouterTraffic{Kernel: "x"}, together, zones, []Nearness{SameMachine, SameMachine, SameMachine}},
		"zones on one machine": {&pdpb.RouterTraffic{Kernel: "x", Labels: in("b", "")}, together, zones, []Nearness{0, 0, SameMachine}},
		"inside a store":       {&pdpb.RouterTraffic{Kernel: "x", Store: 2}, together, none, []Nearness{SameMachine, SameProcess, SameMachine}},
		"an older store":       {&pdpb.RouterTraffic{Kernel: "x"}, [3]string{"x"}, zones, []Nearness{0, 0, 0}},
	} {
		var stores []cluster.StoreInfo
		for i, kernel := range c.kernels {
			stores = append(stores, cluster.StoreInfo{ID: ident.StoreID(i + 1), State: metapb.StoreState_STORE_STATE_UP, Kernel: kernel, Labels: c.labels[i]})
		}
		if got := Locate(c.router, stores, Rules{}.WithDefaults().Labels); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}
