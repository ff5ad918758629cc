package router_test

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/testutil/nettest"
	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

const storageQuota = 1 << 20

// openWithStorageQuota returns two routers with the user eve, who may store storageQuota under "eve".
func openWithStorageQuota(t *testing.T) *livetest.TwoRouters {
	token, secret := access.NewToken("test")
	two := livetest.OpenTwo(t, router.Config{}, &pdpb.User{
		Name: "eve", Tokens: []*pdpb.Secret{secret}, Quota: &pdpb.Quota{StorageBytes: storageQuota},
		Grants: []*pdpb.Grant{{Prefix: []byte("eve"), Read: true, Write: true}},
	})
	two.Tokens["eve"] = token
	return two
}

// fill repeats a command, with a new number for each N, until the quota is reached. It counts those that succeed.
func fill(t *testing.T, c *redistest.Conn, client int, command []string) (written int) {
	waittest.Until(t, "the quota is reached", func() bool {
		for ; written < 100; written++ {
			var args []string
			for _, arg := range command {
				args = append(args, strings.ReplaceAll(arg, ":N", fmt.Sprint(":", client, ":", written)))
			}
			if reply := c.Do(args...); reply[0] == '-' {
				return !strings.HasPrefix(reply, "-TRYAGAIN user eve writes faster")
			}
		}
		return true
	})
	return written
}

func TestConcurrentWritesExceedAQuotaOfStorageByLittle(t *testing.T) {
	const size = 32 << 10
	value := strings.Repeat("x", size)
	for name, command := range map[string][]string{
		"strings":  {"set", "eve:N", value},
		"elements": {"rpush", "eve", value},
		"offsets":  {"setrange", "eve:N", fmt.Sprint(size), "x"},
		"batches":  {"mset", "eve:Na", value[size/2:], "eve:Nb", value[size/2:]},
		"scripts":  {"eval", fmt.Sprintf("return redis.call('hset', KEYS[1], ARGV[1], string.rep('x', %d))", size), "1", "eve", ":N"},
	} {
		t.Run(name, func(t *testing.T) {
			waittest.InVirtualTime(t, func(t *testing.T) {
				two := openWithStorageQuota(t)
				var clients sync.WaitGroup
				var written [8]int
				for i := range written {
					c := two.Redis(two.A, "eve")
					clients.Go(func() { written[i] = fill(t, c, i, command) })
				}
				clients.Wait()
				total := 0
				for _, n := range written {
					total += n * size
				}
				if total < storageQuota-size || total > storageQuota+storageQuota/8+size {
					t.Errorf("%d bytes were written under a quota of %d", total, storageQuota)
				}
			})
		})
	}
}

func TestAQuotaOfStorageRefusesOnEveryProtocolUntilDataIsDeleted(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		two := openWithStorageQuota(t)
		admin, eve := two.Redis(two.A, "admin"), two.Redis(two.B, "eve")
		admin.Do("set", "other", strings.Repeat("x", storageQuota))
		admin.Do("set", "eve:string", strings.Repeat("x", storageQuota/2))
		admin.Do("rpush", "eve:list", "small", strings.Repeat("x", storageQuota/2))
		for _, h := range []*livetest.Fixture{two.A, two.B} {
			waittest.Until(t, "gRPC refuses a put", func() bool {
				_, err := h.KV.Put(two.As("eve"), &kvpb.PutRequest{Key: []byte("eve:new")})
				return err != nil && livetest.ReasonOf(t, err) == kvpb.Reason_REASON_QUOTA_EXCEEDED
			})
		}
		if got := eve.Do("set", "eve:string", "x", "xx"); !strings.HasPrefix(got, "-OOM user eve has reached its quota of 1048576 stored bytes") {
			t.Errorf("Redis: %q", got)
		}
		put, _ := http.NewRequestWithContext(t.Context(), http.MethodPut, "http://"+two.A.Router.HTTPAddr()+"/v1/kv/eve:new", http.NoBody)
		put.Header.Set("Authorization", "Bearer "+two.Tokens["eve"])
		response, err := nettest.HTTPClient().Do(put)
		if err != nil {
			t.Fatal(err)
		}
		_ = response.Body.Close()
		if response.StatusCode != http.StatusInsufficientStorage {
			t.Errorf("HTTP: %s", response.Status)
		}
		if u := two.Load("eve").Users[0]; u.QuotaStorageBytes != storageQuota || u.StorageBytes < storageQuota || u.StorageBytes > storageQuota+100 {
			t.Errorf("the usage is %v", u)
		}
		waittest.Until(t, "the audit log has a refusal", func() bool { return strings.Contains(two.Audited(), "stored bytes") })

		eve.Do("rpop", "eve:list")
		waittest.Until(t, "a write passes", func() bool { return eve.Do("set", "eve:new", "x") == "+OK\r\n" })
	})
}
