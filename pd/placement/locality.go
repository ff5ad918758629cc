package placement

import (
	"fmt"
	"maps"
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// Nearness ranks the narrowest location, such as a zone or rack, that a router shares with a store. Zero means that
// they share none, and 1 that they share only the widest of Rules.Labels.
type Nearness uint8

// Sharing a machine or a process counts as nearer than sharing any label.
const (
	SameMachine Nearness = maxLabels + 1 + iota
	SameProcess
)

// Describe names the routers that are this near to a store, as in "routers on the machine of store 3". The Nearness
// must not be zero.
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
	// Ignore machines if any store does not report its machine, because that store might be on the router's machine
	// too.
	if slices.ContainsFunc(stores, func(s cluster.StoreInfo) bool { return s.Connected() && s.Kernel == "" }) {
		kernel = ""
	}
	inProcess := func(s *cluster.StoreInfo) bool { return s.ID == ident.StoreID(router.Store) }
	onMachine := func(s *cluster.StoreInfo) bool { return kernel != "" && s.Kernel == kernel && !s.Gone() }

	// The labels of the stores on the router's machine override the router's own, because an administrator can
	// correct the labels of stores.
	own := map[string]string{}
	maps.Copy(own, router.Labels)
	maps.Copy(own, commonLabels(stores, onMachine))
	maps.Copy(own, commonLabels(stores, inProcess))

	all := make([]Nearness, len(stores))
	for at := range stores {
		switch shared, differ := compareLabels(own, stores[at].Labels, labels); {
		case inProcess(&stores[at]):
			all[at] = SameProcess
		// Sharing a machine does not count if the labels put the router and the store in different places.
		case onMachine(&stores[at]) && !differ:
			all[at] = SameMachine
		default:
			all[at] = shared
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

// compareLabels returns the narrowest failure domain that two sets of labels share, and whether they differ in a
// label. It skips labels that either side lacks. It stops at the first difference, because racks in two zones
// may have the same name.
func compareLabels(a, b map[string]string, labels []string) (shared Nearness, differ bool) {
	for i, name := range labels {
		switch {
		case a[name] == "" || b[name] == "":
		case a[name] != b[name]:
			return shared, true
		default:
			shared = Nearness(i + 1)
		}
	}
	return shared, false
}
