package pd

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/health"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// ListTransactions reports each shard's open transactions, and how often requests run into their locks.
func (a *admin) ListTransactions(context.Context, *pdpb.ListTransactionsRequest) (*pdpb.ListTransactionsResponse, error) {
	t, err := a.service.leading()
	if err != nil {
		return nil, err
	}
	return t.transactions(), nil
}

func (t *term) transactions() (list *pdpb.ListTransactionsResponse) {
	t.withView(func(v *cluster.View) {
		now := time.Now()
		list = v.Transactions(now)
		health.ExplainStuck(v.Inspect(now), list.Shards)
	})
	return list
}

// txnMetrics describes three cluster-wide gauges: the number of open transactions, the age of the oldest, and the
// number of shards with a stuck transaction.
type txnMetrics struct{ open, oldest, stuck *prometheus.Desc }

func newTxnMetrics() txnMetrics {
	return txnMetrics{
		open:   prometheus.NewDesc("miruvor_pd_open_transactions", "Transactions that hold locks, counted once in each shard.", nil, nil),
		oldest: prometheus.NewDesc("miruvor_pd_oldest_transaction_seconds", "How long the oldest open transaction has held its locks.", nil, nil),
		stuck:  prometheus.NewDesc("miruvor_pd_stuck_transaction_shards", "Shards in which a transaction has held locks for 10 s or more.", nil, nil),
	}
}

func (m txnMetrics) describe(ch chan<- *prometheus.Desc) {
	ch <- m.open
	ch <- m.oldest
	ch <- m.stuck
}

func (m txnMetrics) collect(ch chan<- prometheus.Metric, t *term) {
	list := t.transactions()
	var open, stuck int
	var oldestMs uint64
	for _, sh := range list.Shards {
		open += int(sh.Open)
		oldestMs = max(oldestMs, sh.OldestAgeMs)
		if sh.Stuck != "" {
			stuck++
		}
	}
	ch <- gauge(m.open, open)
	ch <- gauge(m.stuck, stuck)
	ch <- prometheus.MustNewConstMetric(m.oldest, prometheus.GaugeValue, float64(oldestMs)/1000)
}
