package relay

import (
	"context"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/oncelog/oncelog/cmd/oncelog/internal/outbox"
)

var (
	sentRows = prometheus.NewDesc("oncelog_relay_sent_rows_total",
		"Rows that this relay has sent, including resent ones.", nil, nil)
	waitingRows = prometheus.NewDesc("oncelog_relay_waiting_rows",
		"Rows that wait to be sent or resent.", nil, nil)
	oldestRow = prometheus.NewDesc("oncelog_relay_oldest_waiting_seconds",
		"How long the oldest waiting row has waited, or 0.", nil, nil)
	errorRows = prometheus.NewDesc("oncelog_relay_error_rows",
		"Rows that are set aside with an error.", nil, nil)
)

// scrapeTimeout is shorter than Prometheus' default timeout, so that a scrape still gets the count of sent rows.
const scrapeTimeout = 8 * time.Second

// Metrics returns the handler for Prometheus. Each scrape asks the database, and leaves out the gauges if
// that fails, so they are never stale.
func (r *Relay) Metrics() http.Handler {
	registry := prometheus.NewRegistry()
	registry.MustRegister(&collector{relay: r})
	// Each scrape takes a connection to the user's database.
	return promhttp.HandlerFor(registry, promhttp.HandlerOpts{MaxRequestsInFlight: 4})
}

type collector struct {
	relay     *Relay
	isFailing atomic.Bool
}

// Describe implements [prometheus.Collector].
func (*collector) Describe(all chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{sentRows, waitingRows, oldestRow, errorRows} {
		all <- d
	}
}

// Collect implements [prometheus.Collector].
func (c *collector) Collect(all chan<- prometheus.Metric) {
	all <- prometheus.MustNewConstMetric(sentRows, prometheus.CounterValue, float64(c.relay.sent.Load()))
	ctx, cancel := context.WithTimeout(context.Background(), scrapeTimeout)
	defer cancel()
	tables := outbox.New(c.relay.Address, c.relay.Table)
	defer tables.Close()
	s, err := tables.Status(ctx)
	if err != nil {
		if !c.isFailing.Swap(true) {
			c.relay.Say("the metrics lack their gauges, which need a second connection to the database: %v", err)
		}
		return
	}
	c.isFailing.Store(false)
	all <- prometheus.MustNewConstMetric(waitingRows, prometheus.GaugeValue, float64(s.Waiting))
	all <- prometheus.MustNewConstMetric(oldestRow, prometheus.GaugeValue, s.OldestSeconds)
	all <- prometheus.MustNewConstMetric(errorRows, prometheus.GaugeValue, float64(s.Errors))
}
