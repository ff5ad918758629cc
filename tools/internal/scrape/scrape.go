// Package scrape reads the counters of a daemon from its metrics port. It has no state.
package scrape

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
)

const timeout = 10 * time.Second

// Page holds the metrics of one process at one time.
type Page map[string]*dto.MetricFamily

// Read fetches the metrics at host:port.
func Read(ctx context.Context, addr string) (Page, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+addr+"/metrics", nil)
	if err != nil {
		return nil, err
	}
	client := http.Client{Timeout: timeout, Transport: &http.Transport{DisableKeepAlives: true}}
	response, err := client.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("the metrics of %s: %s", addr, response.Status)
	}
	parser := expfmt.NewTextParser(model.UTF8Validation)
	return parser.TextToMetricFamilies(response.Body)
}

// Count sums the series of a counter or gauge that have all the given label values. A metric that the
// process lacks is an error, so that a wrong name does not pass for zero.
func (p Page) Count(name string, labelValues ...string) (sum float64, _ error) {
	if p[name] == nil {
		return 0, fmt.Errorf("the process has no metric %s", name)
	}
	for _, series := range p[name].Metric {
		lacks := func(value string) bool {
			return !slices.ContainsFunc(series.Label, func(l *dto.LabelPair) bool { return l.GetValue() == value })
		}
		if !slices.ContainsFunc(labelValues, lacks) {
			sum += series.GetCounter().GetValue() + series.GetGauge().GetValue()
		}
	}
	return sum, nil
}
