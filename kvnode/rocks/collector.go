package rocks

import (
	"maps"
	"slices"

	"github.com/prometheus/client_golang/prometheus"
)

// Collector returns the RocksDB metrics, which are read at each scrape. The collector may outlive the engine, and
// yields no metrics once the engine is closed.
func (e *Engine) Collector() prometheus.Collector {
	c := &collector{engine: e}
	describe := func(name, help string, labels ...string) *prometheus.Desc {
		return prometheus.NewDesc(prometheus.BuildFQName("miruvor", "rocksdb", name), help, labels, nil)
	}
	gauge := func(name, help string, read func() uint64) {
		c.metrics = append(c.metrics, metric{describe(name, help), prometheus.GaugeValue, read})
	}
	whole := func(property string) func() uint64 {
		return func() uint64 { return e.property(property) }
	}
	sum := func(property string) func() uint64 {
		return func() uint64 { return e.sum(func(f *family) uint64 { return f.property(property) }) }
	}
	gauge("write_stopped", "1 while RocksDB has stopped all writes.", whole("rocksdb.is-write-stopped"))
	gauge("delayed_write_bytes_per_second", "The rate that RocksDB slows writes down to; 0 if it does not.", whole("rocksdb.actual-delayed-write-rate"))
	gauge("running_flushes", "Running flushes.", whole("rocksdb.num-running-flushes"))
	gauge("running_compactions", "Running compactions.", whole("rocksdb.num-running-compactions"))
	gauge("background_errors", "Errors of flushes and compactions since the start.", whole("rocksdb.background-errors"))
	gauge("block_cache_bytes", "Bytes used in the block cache.", e.options.cache.GetUsage)
	gauge("block_cache_pinned_bytes", "Bytes of the block cache pinned by readers.", e.options.cache.GetPinnedUsage)
	gauge("hot_bytes", "Size of the read cache.", e.hot.bytes)
	gauge("memtable_bytes", "Memtables of all families.", sum("rocksdb.cur-size-all-mem-tables"))
	gauge("table_bytes", "Table files of all families.", sum("rocksdb.total-sst-files-size"))
	gauge("keys", "Keys of all replicas on the store, estimated from a sample.", func() uint64 {
		return e.sum(func(f *family) uint64 { return f.Size().Keys })
	})
	gauge("pending_compaction_bytes", "Estimated bytes that compactions have to rewrite.", sum("rocksdb.estimate-pending-compaction-bytes"))
	gauge("spaces", "Column families in use, at most max-replicas.", func() uint64 { return uint64(len(e.Spaces()) - 1) })
	gauge("spare_families", "Empty column families ready for new replicas.", e.spareCount)
	c.metrics = append(c.metrics, metric{
		describe("writes_total", "Writes since the database was created."), prometheus.CounterValue, e.db.GetLatestSequenceNumber,
	}, metric{
		describe("tombstone_compactions_total", "Compactions of ranges with many deleted keys, or many deleted or overwritten bytes."),
		prometheus.CounterValue, e.runsCompacted.Load,
	})
	return c
}

type collector struct {
	engine  *Engine
	metrics []metric
}

type metric struct {
	desc *prometheus.Desc
	kind prometheus.ValueType
	read func() uint64 // called while Engine.gate is held
}

// Describe implements prometheus.Collector.
func (c *collector) Describe(out chan<- *prometheus.Desc) {
	for _, m := range c.metrics {
		out <- m.desc
	}
}

// Collect implements prometheus.Collector.
func (c *collector) Collect(out chan<- prometheus.Metric) {
	for i, v := range c.read() {
		m := c.metrics[i]
		out <- prometheus.MustNewConstMetric(m.desc, m.kind, float64(v))
	}
}

// read returns a value for each metric, or none if the engine is closed. It holds Engine.gate, so no column family is
// removed meanwhile.
func (c *collector) read() []uint64 {
	c.engine.gate.RLock()
	defer c.engine.gate.RUnlock()
	if c.engine.closed {
		return nil
	}
	values := make([]uint64, len(c.metrics))
	for i, m := range c.metrics {
		values[i] = m.read()
	}
	return values
}

// sum adds up one statistic over all spaces. The caller holds e.gate.
func (e *Engine) sum(of func(*family) uint64) uint64 {
	e.mu.RLock()
	families := slices.Collect(maps.Values(e.spaces))
	e.mu.RUnlock()
	total := uint64(0)
	for _, f := range families {
		total += of(f)
	}
	return total
}

func (e *Engine) spareCount() uint64 {
	e.mu.RLock()
	defer e.mu.RUnlock()
	return uint64(len(e.spares))
}
