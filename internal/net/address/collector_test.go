package address_test

import (
	"fmt"
	"testing"

	"github.com/miruvor/miruvor/internal/net/address"
)

func TestOnlyAnHTTPSCollectorHasTLS(t *testing.T) {
	for addr, want := range map[string]string{
		"otel:4317": "otel:4317 false", "http://otel:4317/": "otel:4317 false",
		"https://otel": "otel:443 true", "HTTPS://[::1]:4317": "[::1]:4317 true",
	} {
		hostPort, secure, err := address.SplitCollector(addr)
		if got := fmt.Sprint(hostPort, " ", secure); got != want || err != nil {
			t.Errorf("%s is %s, %v; want %s", addr, got, err, want)
		}
	}
	for _, addr := range []string{
		"otel", "otel:0", "http://otel", "https://", "grpc://otel:4317",
		"http://otel:4318/v1/traces", "https://a:b@otel", "https://otel:70000",
	} {
		if address.Collector(addr) == nil {
			t.Errorf("%s is accepted", addr)
		}
	}
}
