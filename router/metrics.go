package router

import (
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/miruvor/miruvor/router/routing/routes"
)

// This file has the metrics of routes and store connections. The metrics of requests are in package dispatch.

func (r *Router) registerRoutes(registry *prometheus.Registry) error {
	ofTable := func(value func(*routes.Table) float64) func() float64 {
		return func() float64 {
			if t := r.cache.Table(); t != nil {
				return value(t)
			}
			return -1
		}
	}
	registry.MustRegister(
		gauge("routes_version", "Counter part of the route table's version.",
			ofTable(func(t *routes.Table) float64 { return float64(t.Version.GetCounter()) })),
		gauge("routes_age_seconds", "Time since the placement driver last sent routes; -1 before it did.",
			ofTable(func(t *routes.Table) float64 { return time.Since(t.Learned).Seconds() })),
		gauge("shards", "Shards in the route table.",
			ofTable(func(t *routes.Table) float64 { return float64(len(t.Routes())) })),
	)
	return nil
}

// registerLinks registers a gauge for the number of stores that this router cannot reach directly. Unlike the
// router's reports to the placement driver, the gauge is available even if the driver is unreachable.
func (r *Router) registerLinks(registry *prometheus.Registry) error {
	for _, relayed := range []bool{false, true} {
		gauge := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "miruvor_router_unreachable_stores", ConstLabels: prometheus.Labels{"relayed": strconv.FormatBool(relayed)},
			Help: "Stores, running or not, that this router has no direct connection to.",
		}, func() (n float64) {
			for _, l := range r.pool.BrokenLinks() {
				if (l.Via != 0) == relayed {
					n++
				}
			}
			return n
		})
		if err := registry.Register(gauge); err != nil {
			return err
		}
	}
	return nil
}

// registerBatches registers a histogram of the number of requests per message sent to a store. It returns the
// function that records one message.
func registerBatches(registry *prometheus.Registry) func(requests int) {
	batches := prometheus.NewHistogram(prometheus.HistogramOpts{
		Name: "miruvor_router_batch_requests", Help: "Requests per message sent to a store.",
		Buckets: prometheus.ExponentialBuckets(1, 2, 11),
	})
	registry.MustRegister(batches)
	return func(requests int) { batches.Observe(float64(requests)) }
}

func gauge(name, help string, value func() float64) prometheus.Collector {
	return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "miruvor_router_" + name, Help: help}, value)
}
