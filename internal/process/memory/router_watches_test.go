package memory

import (
	"testing"

	"github.com/miruvor/miruvor/internal/budget"
)

func TestOneTenantHas200000WatchesOnARouterOf2GiB(t *testing.T) {
	for name, account := range map[string]func(Accounts) *budget.Account{
		"our own": func(a Accounts) *budget.Account { return a.Watches },
		"etcd's":  func(a Accounts) *budget.Account { return a.EtcdWatches },
	} {
		r := Router{Etcd: name == "etcd's", Scans: 1}
		r.Divide(2048 * MiB)
		_, accounts := r.NewCeiling()
		watches := (&budget.Shared{Max: int64(r.Watches)}).Join(account(accounts))
		for _, row := range r.table(&accounts) {
			if *row.account != account(accounts) {
				(&budget.Budget{Max: 1 << 40}).Join(*row.account) // so that its reserve counts
			}
		}
		if !watches.TryAcquire("tenant", 200_000) {
			t.Errorf("%s watches do not fit%s", name, watches.Explain("tenant", "watches"))
		}
	}
}
