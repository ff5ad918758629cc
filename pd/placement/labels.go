package placement

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/plural"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/proto/metapb"
)

// Unread says that a label has no effect under these rules; "" if it has one.
func (r Rules) Unread(label string) string {
	if slices.Contains(r.Labels, label) {
		return ""
	}
	return fmt.Sprintf("no rule reads the label %s; placement.labels are %s", label, cmp.Or(strings.Join(r.Labels, ", "), "empty"))
}

// LabelFindings reports labels that no rule reads, and stores without a label
// that other stores have or that placement.isolation requires.
func LabelFindings(p *cluster.Picture, r Rules) []cluster.Finding {
	with, without := map[string][]ident.StoreID{}, map[string][]ident.StoreID{}
	for i := range p.Stores {
		s := &p.Stores[i]
		if s.State == metapb.StoreState_STORE_STATE_REMOVED || s.Draining {
			continue
		}
		for name := range s.Labels {
			with[name] = append(with[name], s.ID)
		}
		for _, name := range r.Labels {
			if s.Labels[name] == "" {
				without[name] = append(without[name], s.ID)
			}
		}
	}
	var found []cluster.Finding
	for _, name := range slices.Sorted(maps.Keys(with)) {
		if why := r.Unread(name); why != "" {
			found = append(found, cluster.Finding{
				What: fmt.Sprintf("%s a label without effect: %s", storesHave(with[name]), why),
				Todo: fmt.Sprintf("remove it (`miructl store label %v %s=`), or add it to placement.labels", with[name][0], name),
			})
		}
	}
	for _, name := range r.Labels {
		if ids := without[name]; len(ids) > 0 && (len(with[name]) > 0 || name == r.Isolation) {
			found = append(found, cluster.Finding{
				What: fmt.Sprintf("%s no label %s, so replicas of a shard may be in the same %s", storesHave(ids), name, name),
				Todo: fmt.Sprintf("set it: `miructl store label %v %s=VALUE`", ids[0], name),
			})
		}
	}
	return found
}

func storesHave(ids []ident.StoreID) string {
	if len(ids) == 1 {
		return fmt.Sprintf("store %v has", ids[0])
	}
	return fmt.Sprintf("store %v and %s have", ids[0], plural.Of(len(ids)-1, "other"))
}
