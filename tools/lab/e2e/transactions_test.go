package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/router/client"
)

const (
	bankAccounts = 24
	// maxBlocked is far above the half second after which a lock is resolved, and below the time
	// after which a request fails.
	maxBlocked = 5 * time.Second
)

func accountKey(i int) string { return fmt.Sprint("account/", i) }

// teller moves 1 between two accounts, and reads all accounts at one moment.
type teller interface {
	transfer(ctx context.Context, from, to string) error
	balances(ctx context.Context) ([]string, error)
}

// Transfers without tags run by gRPC and HTTP over two routers. One router is killed until its
// death has left a transaction open, which the other must complete.
func TestEndToEndTransfersOverShardsSurviveTheLossOfARouter(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, 4, fewReplicas)
	doomed := c.secondRouter()
	var tellers []teller
	for _, r := range []*process{c.router, doomed} {
		kv, err := client.Open(t.Context(), r.addr, client.Options{})
		if err != nil {
			t.Fatal(err)
		}
		defer kv.Close()
		web := &http.Client{Transport: &http.Transport{}}
		defer web.CloseIdleConnections()
		tellers = append(tellers, grpcTeller{kv}, httpTeller{web, "http://" + r.http})
	}

	running, stop := context.WithCancel(t.Context())
	var callers sync.WaitGroup
	defer callers.Wait()
	defer stop()
	rounds := make([]atomic.Int64, len(tellers))
	for i, teller := range tellers {
		for range 2 {
			callers.Go(func() { keepBank(running, t, teller, i < 2, &rounds[i]) })
		}
	}
	awaitRounds := func(rounds []atomic.Int64) {
		for i := range rounds {
			want := rounds[i].Load() + 5
			eventually(t, time.Minute, "transfers and reads", func() error {
				if n := rounds[i].Load(); n < want {
					return fmt.Errorf("teller %d has done %d of %d rounds", i, n, want)
				}
				return nil
			})
		}
	}
	eventually(t, time.Minute, "a transaction that the dead router left open", func() error {
		awaitRounds(rounds)
		resolved := c.router.metric(t, "miruvor_router_transactions_resolved_total", "")
		doomed.kill()
		awaitRounds(rounds[:2]) // each reads all accounts, so no lock of the dead router is left
		if c.router.metric(t, "miruvor_router_transactions_resolved_total", "") > resolved {
			return nil
		}
		doomed.start()
		return fmt.Errorf("%s held no lock when it died", doomed.spec.Name)
	})
}

// keepBank repeats a few transfers and a read until ctx ends, and counts the rounds that succeed.
// With reliable, none may fail.
func keepBank(running context.Context, t *testing.T, teller teller, reliable bool, rounds *atomic.Int64) {
	for running.Err() == nil {
		ctx, cancel := context.WithTimeout(running, maxBlocked)
		err := bankRound(ctx, t, teller)
		cancel()
		switch {
		case err == nil:
			rounds.Add(1)
		case reliable && running.Err() == nil:
			t.Errorf("at the router that runs: %v", err)
		default:
			time.Sleep(10 * time.Millisecond)
		}
	}
}

func bankRound(ctx context.Context, t *testing.T, teller teller) error {
	for range 4 {
		if err := teller.transfer(ctx, accountKey(rand.N(bankAccounts)), accountKey(rand.N(bankAccounts))); err != nil {
			return err
		}
	}
	balances, err := teller.balances(ctx)
	if err != nil {
		return err
	}
	sum := 0
	for _, balance := range balances {
		n, _ := strconv.Atoi(balance) // an absent account has 0
		sum += n
	}
	if sum != 0 || len(balances) != bankAccounts {
		t.Errorf("safety violation: the balances %q add up to %d", balances, sum)
	}
	return nil
}

type grpcTeller struct{ kv *client.Client }

func (g grpcTeller) transfer(ctx context.Context, from, to string) error {
	_, err := g.kv.Txn(ctx, client.Txn{Then: []client.Op{client.IncrementOp([]byte(from), -1), client.IncrementOp([]byte(to), 1)}})
	return err
}

func (g grpcTeller) balances(ctx context.Context) (all []string, err error) {
	keys := make([][]byte, bankAccounts)
	for i := range keys {
		keys[i] = []byte(accountKey(i))
	}
	for _, a := range g.kv.BatchGet(ctx, keys, client.OneMoment()) {
		if a.Err != nil {
			return nil, a.Err
		}
		all = append(all, string(a.Record.Value))
	}
	return all, nil
}

type httpTeller struct {
	client *http.Client
	url    string
}

func (h httpTeller) transfer(ctx context.Context, from, to string) error {
	_, err := h.post(ctx, "/v1/txn", fmt.Sprintf(`{"then":[{"op":"increment","key":%q,"delta":-1},{"op":"increment","key":%q}]}`, from, to))
	return err
}

func (h httpTeller) balances(ctx context.Context) ([]string, error) {
	gets := make([]string, bankAccounts)
	for i := range gets {
		gets[i] = fmt.Sprintf(`{"op":"get","key":%q}`, accountKey(i))
	}
	return h.post(ctx, "/v1/batch", `{"one_moment":true,"operations":[`+strings.Join(gets, ",")+`]}`)
}

// post returns the value in each answer.
func (h httpTeller) post(ctx context.Context, path, body string) (values []string, err error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, h.url+path, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	response, err := h.client.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	var got struct {
		Error   json.RawMessage
		Answers []struct{ Value string }
	}
	if err := json.NewDecoder(response.Body).Decode(&got); err != nil {
		return nil, err
	}
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s: %s", response.Status, got.Error)
	}
	for _, a := range got.Answers {
		values = append(values, a.Value)
	}
	return values, nil
}
