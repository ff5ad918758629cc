package e2e

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/redis/go-redis/v9"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/credentials"

	"github.com/miruvor/miruvor/router/client"
)

// shopClients are the clients of the namespace "shop" at one router.
type shopClients struct {
	*cluster
	kv         *client.Client
	redis      *redis.Client
	web        *http.Client
	url, token string
}

// openShop uses no TLS if encryption is nil.
func (c *cluster) openShop(router *process, encryption *tls.Config, token string) *shopClients {
	s := &shopClients{cluster: c, url: "https://" + router.http, token: token}
	options := client.Options{Namespace: "shop", Token: token, Timeout: time.Minute}
	if encryption != nil {
		options.Credentials = credentials.NewTLS(encryption)
	}
	eventually(c.t, time.Minute, "the router to accept the token", func() (err error) {
		s.kv, err = client.Open(c.t.Context(), router.addr, options)
		return err
	})
	// A retry by go-redis could apply a write twice.
	s.redis = redis.NewClient(&redis.Options{Addr: router.redis, Password: token, TLSConfig: encryption, ReadTimeout: time.Minute, MaxRetries: -1})
	s.web = &http.Client{Transport: &http.Transport{TLSClientConfig: encryption.Clone()}}
	c.t.Cleanup(func() {
		s.kv.Close()
		s.redis.Close()
		s.web.CloseIdleConnections()
	})
	return s
}

// shopStock is the prefix of the keys that the load leaves alone.
const shopStock = "stock/"

// fillShopCollections writes the elements ARGV[3] to ARGV[2] of each type. Its first call also adds the rarer features.
const fillShopCollections = `local p = ARGV[1]
for i = tonumber(ARGV[3]), tonumber(ARGV[2]) do
	redis.call('hset', p..'hash', 'f'..i, i) redis.call('sadd', p..'set', 'm'..i) redis.call('zadd', p..'zset', i / 7, 'm'..i)
	redis.call('rpush', p..'list', i) redis.call('xadd', p..'stream', '*', 'f', i)
end
if ARGV[3] ~= '1' then return 1 end
redis.call('xgroup', 'create', p..'stream', 'group', 0)
redis.call('xreadgroup', 'group', 'group', 'worker', 'count', 2, 'streams', p..'stream', '>')
redis.call('pfadd', p..'sketch', 'a', 'b') redis.call('geoadd', p..'places', 13.4, 52.5, 'Berlin') redis.call('setbit', p..'bitmap', 10000 * ARGV[2], 1)
redis.call('hset', p..'fields', 'a', 1, 'b', 2) redis.call('hexpire', p..'fields', 86400, 'fields', 1, 'a')
return redis.call('expire', p..'zset', 86400)`

// shopElements is enough for a collection to be edited in place (B10).
const shopElements = 1100

// fill writes all types, and incompressible strings of 32 to 64 KiB.
func (s *shopClients) fill(bytes int) {
	ctx := s.t.Context()
	for prefix, elements := range map[string]int{shopStock + "small/": 3, shopStock + "large/": shopElements, "orders/": shopElements} {
		for done := 0; done < elements; done += 100 {
			if err := s.redis.Eval(ctx, fillShopCollections, nil, prefix, min(done+100, elements), done+1).Err(); err != nil {
				s.t.Fatal(err)
			}
		}
	}
	writers, ctx := errgroup.WithContext(ctx)
	writers.SetLimit(32)
	for i, random := 0, rand.NewChaCha8([32]byte{}); bytes > 0 && ctx.Err() == nil; i++ {
		value, expiry := make([]byte, 32<<10+random.Uint64()%(32<<10)), []client.WriteOption{client.TTL(24 * time.Hour)}
		random.Read(value)
		bytes -= len(value)
		writers.Go(func() error {
			_, err := s.kv.Put(ctx, fmt.Appendf(nil, "%s%07d", shopStock, i), value, expiry[:i%2]...)
			return err
		})
	}
	if err := writers.Wait(); err != nil {
		s.t.Fatal(err)
	}
}

// scan returns the versions apart, because a copy has other ones.
func (s *shopClients) scan(prefix string) (all contents, versions map[string]uint64) {
	all, versions = contents{}, map[string]uint64{}
	for r, err := range s.kv.Scan(s.t.Context(), client.Range{Prefix: []byte(prefix), WithTypes: true}) {
		if err != nil {
			s.t.Fatal(err)
		}
		f := fingerprint{Value: fmt.Sprint(crc32.ChecksumIEEE(s.withElements(s.kv, r).Value))}
		if !r.Expiry.IsZero() {
			f.ExpiryMs = r.Expiry.UnixMilli()
		}
		all[string(r.Key)], versions[string(r.Key)] = f, r.Version
	}
	return all, versions
}

// shopCall increments or reads a counter, and returns its value.
type shopCall func(s *shopClients, ctx context.Context, key string) (int64, error)

var errShopViolation = errors.New("safety violation")

func (s *shopClients) addByGRPC(ctx context.Context, key string) (int64, error) {
	return s.kv.Increment(ctx, []byte(key), 1)
}

func (s *shopClients) getByGRPC(ctx context.Context, key string) (int64, error) {
	r, found, err := s.kv.Get(ctx, []byte(key))
	if !found {
		return 0, err
	}
	return strconv.ParseInt(string(r.Value), 10, 64)
}

func (s *shopClients) addByRedis(ctx context.Context, key string) (int64, error) {
	return s.redis.Incr(ctx, key).Result()
}

func (s *shopClients) getByRedis(ctx context.Context, key string) (int64, error) {
	n, err := s.redis.Get(ctx, key).Int64()
	if errors.Is(err, redis.Nil) {
		return 0, nil
	}
	return n, err
}

func (s *shopClients) addByHTTP(ctx context.Context, key string) (int64, error) {
	var sum struct {
		Value int64 `json:",string"`
	}
	err := s.callHTTP(ctx, http.MethodPost, "/v1/increment/"+key, &sum)
	return sum.Value, err
}

func (s *shopClients) getByHTTP(ctx context.Context, key string) (n int64, err error) {
	err = s.callHTTP(ctx, http.MethodGet, "/v1/kv/"+key, &n)
	return n, err
}

func (s *shopClients) callHTTP(ctx context.Context, method, path string, result any) error {
	request, _ := http.NewRequestWithContext(ctx, method, s.url+path+"?namespace=shop", nil)
	request.Header.Set("Authorization", "Bearer "+s.token)
	response, err := s.web.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	switch body, err := io.ReadAll(response.Body); {
	case err != nil || response.StatusCode == http.StatusNotFound:
		return err
	case response.StatusCode != http.StatusOK:
		return fmt.Errorf("%s: %s", response.Status, body)
	default:
		return json.Unmarshal(body, result)
	}
}

// addOrder also adds an element to a large collection of each type, and replaces one key by another.
func (s *shopClients) addOrder(ctx context.Context, key string) (int64, error) {
	return s.redis.Eval(ctx, `local n = redis.call('incr', KEYS[1])
		redis.call('hset', 'orders/hash', n, n) redis.call('sadd', 'orders/set', n) redis.call('zadd', 'orders/zset', n, n)
		redis.call('rpush', 'orders/list', n, n) redis.call('lpop', 'orders/list') redis.call('xadd', 'orders/stream', '*', 'n', n)
		redis.call('set', 'newest/'..n, '') redis.call('del', 'newest/'..(n - 1))
		return n`, []string{key}).Int64()
}

func (s *shopClients) countOrders(ctx context.Context, key string) (int64, error) {
	sizes, err := s.redis.Eval(ctx, `return {redis.call('hlen', 'orders/hash'), redis.call('scard', 'orders/set'), redis.call('zcard', 'orders/zset'),
		redis.call('llen', 'orders/list'), redis.call('xlen', 'orders/stream'), ARGV[1] + (redis.call('get', KEYS[1]) or 0)}`,
		[]string{key}, shopElements).Int64Slice()
	if err != nil {
		return 0, err
	}
	if slices.Min(sizes) != slices.Max(sizes) {
		return 0, fmt.Errorf("%w: the collections have the sizes %v", errShopViolation, sizes)
	}
	return sizes[0] - shopElements, nil
}
