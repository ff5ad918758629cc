package console

import (
	"errors"
	"maps"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/miruvor/miruvor/internal/adminview"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestAllPagesShareOneFetchPerSecond(t *testing.T) {
	f := open(t, noUsers(), Options{})
	for range 3 {
		var pages sync.WaitGroup
		for range 50 {
			pages.Go(func() { f.do("GET", apiPath+"cluster", "") })
			pages.Go(func() { f.do("GET", apiPath+"shards/1", "") })
		}
		pages.Wait()
		f.now = f.now.Add(time.Second)
	}
	if calls := f.cluster.called(); len(calls) != 3 {
		t.Errorf("%d fetches in three seconds", len(calls))
	}
}

func TestTheStateExplainsAMissingStoreAndHasRates(t *testing.T) {
	f := open(t, noUsers(), Options{})
	if s := get[document](f, "cluster").State; s.Verdict.Health != adminview.Healthy || s.HasRates {
		t.Errorf("at first: %+v", s)
	}
	f.cluster.findings = []*pdpb.Finding{{Kind: pdpb.FindingStoreMissing, Store: 2, What: "store 2 is gone", Todo: "start it"}}
	f.cluster.served = 500
	f.now = f.now.Add(2 * time.Second)
	s := get[document](f, "cluster").State
	if s.Verdict.Title != "action required" || !strings.HasPrefix(s.Issues[0].Clients, "Reads and writes continue") {
		t.Errorf("verdict %+v, issues %+v", s.Verdict, s.Issues)
	}
	if s.Stores[0].Missing || !s.Stores[1].Missing || s.Shards[0].Condition != adminview.Degraded || s.Shards[0].Reads != 250 {
		t.Errorf("stores %+v, shards %+v", s.Stores, s.Shards)
	}
}

func TestWithoutADriverTheLastStateIsMarkedAsOld(t *testing.T) {
	f := open(t, noUsers(), Options{})
	seen := get[document](f, "cluster").State.SeenMs
	f.cluster.trouble = errors.New("placement driver unreachable")
	f.now = f.now.Add(time.Minute)
	if doc := get[document](f, "cluster"); doc.NoDriver == nil || doc.State.SeenMs != seen {
		t.Errorf("during the outage: %+v", doc)
	}
	f.cluster.trouble = nil
	f.now = f.now.Add(time.Second)
	if doc := get[document](f, "cluster"); doc.NoDriver != nil || doc.State.SeenMs == seen {
		t.Errorf("after it: %+v", doc)
	}
}

func TestASampleDescribesOnlyItsInterval(t *testing.T) {
	requests := prometheus.NewCounterVec(prometheus.CounterOpts{Name: "miruvor_router_requests_total"}, []string{"call", "outcome"})
	seconds := prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: "miruvor_router_request_seconds", Buckets: []float64{1, 2, 4}}, []string{"call"})
	registry := prometheus.NewRegistry()
	readOnlyTxns := prometheus.NewCounter(prometheus.CounterOpts{Name: "miruvor_router_read_only_txns_total"})
	registry.MustRegister(requests, seconds, readOnlyTxns)
	serve := func(n int, call, outcome string, took float64) {
		for range n {
			requests.WithLabelValues(call, outcome).Inc()
			seconds.WithLabelValues(call).Observe(took)
		}
	}
	traffic := &traffic{source: registry}
	serve(1000, "get", "deadline", 9)
	traffic.sample(time.Unix(1, 0))
	serve(50, "get", "ok", 0.1)
	serve(20, "collection_read", "ok", 0.1)
	serve(10, "txn", "ok", 0.1)
	readOnlyTxns.Add(10)
	serve(500, "feed_page", "ok", 3)
	serve(500, "wait", "deadline", 3)
	serve(18, "put", "ok", 1.5)
	serve(2, "put", "busy", 3)
	traffic.sample(time.Unix(3, 0))

	s := traffic.recent()[0]
	if s.rates != (rates{40, 9}) || !maps.Equal(s.Failures, map[string]float64{"busy": 1}) || s.P50 != 0.625 || s.P99 != 3 {
		t.Errorf("%+v", s)
	}
	for i := range int64(maxSamples) {
		traffic.sample(time.Unix(4+i, 0))
	}
	if all := traffic.recent(); len(all) != maxSamples || all[0].AtMs != 4000 || all[0].P99 != 0 {
		t.Errorf("%d samples, the first is %+v", len(all), all[0])
	}
}
