package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/miruvor/miruvor/router/client"
)

// Plain scans add up accounts under steady transfers. The padding of the large ranges needs a snapshot, and lies
// between their accounts.
func TestEndToEndEveryScanOfABankIsBalanced(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c := startCluster(t, 3, 8, "--max-replicas=16")
	kv := c.open()
	defer kv.Close()
	for prefix, padding := range map[string]int{"{small}/": 0, "small/": 0, "{large}/": 400, "large/": 400} {
		for i := range padding {
			if _, err := kv.Put(t.Context(), fmt.Appendf(nil, "%s%d-%d", prefix, i%100, i), []byte(strings.Repeat("0", 1000))); err != nil {
				t.Fatal(err)
			}
		}
		ctx, stop := context.WithCancel(t.Context())
		var writers sync.WaitGroup
		var transfers atomic.Int64
		for range 4 {
			writers.Go(func() {
				for ctx.Err() == nil {
					if transferAtRandom(ctx, kv, prefix) == nil {
						transfers.Add(1)
					}
				}
			})
		}
		for scans := 0; (scans < 15 || transfers.Load() < 200) && !t.Failed(); scans++ {
			if sum := sumOfValues(scanInGo(t, kv, prefix)); sum != 0 {
				t.Errorf("Go's scan of %s adds up to %d", prefix, sum)
			}
			if sum := sumOfValues(scanOverHTTP(t, c, prefix)); sum != 0 {
				t.Errorf("HTTP's scan of %s adds up to %d", prefix, sum)
			}
		}
		if sum := sumOfValues(strings.Fields(c.ctl("kv", "scan", "--prefix", prefix))); sum != 0 {
			t.Errorf("kv scan of %s adds up to %d", prefix, sum)
		}
		stop()
		writers.Wait()
	}
}

// sumOfValues skips what is no number.
func sumOfValues(values []string) (sum int) {
	for _, value := range values {
		balance, _ := strconv.Atoi(value)
		sum += balance
	}
	return sum
}

func scanInGo(t *testing.T, kv *client.Client, prefix string) (values []string) {
	t.Helper()
	for record, err := range kv.Scan(t.Context(), client.Range{Prefix: []byte(prefix)}) {
		if err != nil {
			t.Errorf("scan %s: %v", prefix, err)
		}
		values = append(values, string(record.Value))
	}
	return values
}

func scanOverHTTP(t *testing.T, c *cluster, prefix string) (values []string) {
	t.Helper()
	response, err := http.Get("http://" + c.router.http + "/v1/scan?prefix=" + strings.NewReplacer("{", "%7B", "}", "%7D").Replace(prefix))
	if err != nil {
		t.Errorf("scan %s: %v", prefix, err)
		return nil
	}
	defer response.Body.Close()
	var page struct{ Records []struct{ Value string } }
	if err := json.NewDecoder(response.Body).Decode(&page); err != nil || response.StatusCode != http.StatusOK {
		t.Errorf("scan %s: %s, %v", prefix, response.Status, err)
	}
	for _, record := range page.Records {
		values = append(values, record.Value)
	}
	return values
}

// withoutExpiries removes the third column from the output of kv scan.
func withoutExpiries(lines string) string {
	return regexp.MustCompile(`(?m)^([^\t\n]*\t[^\t\n]*)\texpires=.*$`).ReplaceAllString(lines, "$1")
}
