package placement

import (
	"fmt"
	"maps"
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/location"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// Nearness says how near a router is to a store. Higher values are nearer. With the default Rules.Labels, 0 means no
// shared location, 1 the same zone, 2 the same rack, and 3 the same host.
type Nearness uint8

// These are the highest values of Nearness. A router on a store's machine, or in its process, is nearer than a router
// that only shares a location label with the store.
const (
	SameMachine Nearness = maxLabels + 1 + iota
	SameProcess
)

// Describe puts a nearness into words. For SameMachine and store 3, for example, it returns "routers on the machine
// of store 3". The nearness must not be zero.
func (n Nearness) Describe(store *cluster.StoreInfo, labels []string) string {
	switch n {
	case SameProcess:
		return fmt.Sprintf("the router inside store %v", store.ID)
	case SameMachine:
		return fmt.Sprintf("routers on the machine of store %v", store.ID)
	}
	return fmt.Sprintf("routers that share %s=%s with store %v", labels[n-1], store.Labels[labels[n-1]], store.ID)
}

// Locate returns how near a router is to each of the stores.
func Locate(router *pdpb.RouterTraffic, stores []cluster.StoreInfo, labels []string) []Nearness {
	kernel := router.Kernel
	// The field Kernel identifies the machine on which a process runs. If any connected store does not report it, do
	// not compare machines at all. That store might share the router's machine, and would wrongly seem farther away
	// than the others.
	if slices.ContainsFunc(stores, func(s cluster.StoreInfo) bool { return s.Connected() && s.Kernel == "" }) {
		kernel = ""
	}
	inProcess := func(s *cluster.StoreInfo) bool { return s.ID == ident.StoreID(router.Store) }
	onMachine := func(s *cluster.StoreInfo) bool { return kernel != "" && s.Kernel == kernel && !s.Gone() }

	// Work out the router's location labels. Start with the labels that it reports, and override them with those of
	// the stores on its machine. The stores' labels are more reliable, because an administrator can correct them.
	own := map[string]string{}
	maps.Copy(own, router.Labels)
	maps.Copy(own, commonLabels(stores, onMachine))
	maps.Copy(own, commonLabels(stores, inProcess))

	all := make([]Nearness, len(stores))
	for at := range stores {
		switch shared, differ := location.Compare(own, stores[at].Labels, labels); {
		case inProcess(&stores[at]):
			all[at] = SameProcess
		// Sharing a machine does not count if the labels put the router and the store in different places.
		case onMachine(&stores[at]) && !differ:
			all[at] = SameMachine
		default:
			all[at] = Nearness(shared)
		}
	}
	return all
}

// commonLabels returns the labels on which all selected stores agree.
func commonLabels(stores []cluster.StoreInfo, selected func(*cluster.StoreInfo) bool) (common map[string]string) {
	first := true
	for at := range stores {
		switch s := &stores[at]; {
		case !selected(s):
		case first:
			common, first = maps.Clone(s.Labels), false
		default:
			maps.DeleteFunc(common, func(name, value string) bool { return s.Labels[name] != value })
		}
	}
	return common
}
