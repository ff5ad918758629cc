package resp

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/internal/workload"
	"github.com/miruvor/miruvor/tools/miruload/cluster"
	"github.com/miruvor/miruvor/tools/miruload/runner"
)

const (
	valueBytes = 100
	fillBatch  = 500
	// namespace is the name of the study's namespace, and also of the user who logs in to it.
	namespace = "bench"
)

// server is a cluster, together with a pool of Redis connections that never retry a command.
type server struct {
	name    string
	product string // for a server other than Miruvor, its name without the version
	cluster *cluster.Cluster
	client  *redis.Client
	keys    int // the number of keys, all of which have been written
	value   string
}

func (s *study) startMiruvor(ctx context.Context, name string, l cluster.Layout) (*server, error) {
	running, err := s.StartSmall(ctx, l)
	if err != nil {
		return nil, err
	}
	return s.connect(ctx, name, running, access.Credentials{})
}

// connect opens a pool of Redis connections to a cluster. It then fills the cluster with the string keys that the
// benchmark will use.
func (s *study) connect(ctx context.Context, name string, to *cluster.Cluster, login access.Credentials) (*server, error) {
	options := runner.RedisOptions(to.Endpoints("miruvor-redis")[0], s.Callers)
	options.Protocol = 2
	options.Username, options.Password = login.User, login.Secret
	value := make([]byte, valueBytes)
	workload.Filler(value, 1)
	srv := &server{name: name, cluster: to, client: s.ConnectRedis(options), keys: s.Keys, value: string(value)}

	s.Say("%s: writing the keys", name)
	var err error
	for first := 0; first < srv.keys && err == nil; first += fillBatch {
		pipe := srv.client.Pipeline()
		for n := first; n < min(srv.keys, first+fillBatch); n++ {
			pipe.Set(ctx, key(n), srv.value, 0)
		}
		_, err = pipe.Exec(ctx)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: write the keys: %w", name, err)
	}
	return srv, nil
}

// inNamespace creates a single-shard namespace in the cluster of "root". It returns new connections to that cluster,
// which are logged in to the namespace.
func (s *study) inNamespace(ctx context.Context, root *server) (*server, error) {
	token, secret := access.NewToken(namespace)
	user := &pdpb.User{Name: namespace, Namespace: namespace, Tokens: []*pdpb.Secret{secret}, Grants: []*pdpb.Grant{{Read: true, Write: true}}}
	if err := root.cluster.CreateNamespace(ctx, namespace, user); err != nil {
		return nil, err
	}
	// Wait until the router knows the new user. Otherwise the benchmark could silently run in the root namespace:
	// while authentication is off, the router puts unknown users there instead of refusing them.
	if err := root.cluster.Await(ctx, time.Minute, func(ctx context.Context) error { return checkApart(ctx, root, token) }); err != nil {
		return nil, err
	}
	return s.connect(ctx, "in a namespace", root.cluster, access.Credentials{User: namespace, Secret: token})
}

// checkApart logs in with the given token, and checks that the connection is confined to the benchmark's namespace.
// It fails if the connection can see a key of the root namespace.
func checkApart(ctx context.Context, root *server, token string) error {
	options := runner.RedisOptions(root.client.Options().Addr, 1)
	options.Username, options.Password = namespace, token
	client := redis.NewClient(options)
	defer client.Close()
	found, err := client.Exists(ctx, key(0)).Result()
	if err == nil && found > 0 {
		return errors.New("the user of the namespace sees the keys of the root")
	}
	return err
}

func key(n int) string { return fmt.Sprintf("key:%012d", n) }

func (s *server) anyKey() string { return key(rand.N(s.keys)) }

func (s *server) checkValue(reply *redis.StringCmd) error {
	got, err := reply.Result()
	if errors.Is(err, redis.Nil) || (err == nil && got != s.value) {
		return fmt.Errorf("safety violation: %v returned %q, not what was written", reply.Args(), got)
	}
	return err
}
