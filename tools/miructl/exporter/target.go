package exporter

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/tools/miructl/importer"
)

var (
	// ErrUnreachable says that the Redis server that receives the export did not answer.
	ErrUnreachable = errors.New("no answer: is it running, and are its address and the --target-tls flags right?")
	// ErrNotEmpty is wrapped by the error of CheckEmpty if the target holds keys.
	ErrNotEmpty = errors.New("it holds keys")
)

// Target is the server that an export writes to. Each method opens a connection of its own, because the server may
// close a connection that sits idle while the export reads the cluster.
type Target struct {
	connection     importer.Connection
	databases      int
	hasFieldExpiry bool
}

// Inspect finds out which data a Redis server can hold, and fails if the server is unsuitable as the target of an
// export. It writes nothing.
func Inspect(ctx context.Context, c importer.Connection) (*Target, error) {
	t := &Target{connection: c}
	return t, t.withConn(func(conn *redis.Conn) error {
		asked := time.Now()
		info, err := readInfo(ctx, conn)
		if err != nil {
			return err
		}
		if err := cmp.Or(info.checkKind(), info.checkClock(asked, time.Now())); err != nil {
			return err
		}
		err = conn.HPExpireTime(ctx, temporaryPrefix, "field").Err()
		if err != nil && !redis.HasErrorPrefix(err, "unknown command") {
			return classify(err)
		}
		t.hasFieldExpiry = err == nil
		t.databases, err = countDatabases(ctx, conn)
		return err
	})
}

// countDatabases finds the number of databases by trying SELECT on each in turn. It cannot use CONFIG GET, which
// hosted Redis services refuse.
func countDatabases(ctx context.Context, conn *redis.Conn) (int, error) {
	for number := 1; number < keyspace.Databases; number++ {
		err := conn.Select(ctx, number).Err()
		if redis.HasErrorPrefix(err, "DB index") {
			return number, nil
		}
		if err != nil {
			return 0, classify(err)
		}
	}
	return keyspace.Databases, nil
}

// CheckEmpty fails with ErrNotEmpty if the export would write to a database of the target that already has keys.
func (t *Target) CheckEmpty(ctx context.Context, s *Dataset) error {
	return t.withConn(func(conn *redis.Conn) error {
		for _, d := range s.Databases {
			if err := conn.Select(ctx, d.Database).Err(); err != nil {
				return classify(err)
			}
			keys := conn.Scan(ctx, 0, "", scanCount).Iterator()
			for key := range keys.Vals(ctx) {
				if !strings.HasPrefix(key, temporaryPrefix) {
					return fmt.Errorf("%w, such as %s", ErrNotEmpty, describeKey(d.Database, []byte(key)))
				}
			}
			if err := keys.Err(); err != nil {
				return classify(err)
			}
		}
		return nil
	})
}

// withConn runs the callback with a new connection that never retries a command or reconnects. A retried RPUSH could
// add its elements twice. A reconnect could hide a restart, in which the server has lost the first elements of a
// half-written collection.
func (t *Target) withConn(do func(*redis.Conn) error) error {
	options := t.connection.RedisOptions()
	options.MaxRetries = -1
	server := redis.NewClient(options)
	defer server.Close()
	conn := server.Conn()
	defer conn.Close()
	if err := do(conn); err != nil {
		return fmt.Errorf("Redis at %s: %w", options.Addr, t.connection.Hide(err))
	}
	return nil
}

// classify adds advice for the user to the error of a Redis command. If the server has not answered, the result wraps
// ErrUnreachable.
func classify(err error) error {
	if err == nil {
		return nil
	}
	reply, answered := errors.AsType[redis.Error](err)
	if !answered {
		return fmt.Errorf("%w (%w)", ErrUnreachable, err)
	}
	switch code, _, _ := strings.Cut(reply.Error(), " "); code {
	case "NOAUTH", "WRONGPASS":
		return fmt.Errorf("%w; check --target-user and --target-password-file", err)
	case "NOPERM":
		return fmt.Errorf("%w; the user needs ~* +@read +@write +info +select +function|list", err)
	case "OOM":
		return fmt.Errorf("it is full, so raise its maxmemory (%w)", err)
	}
	return err
}

// serverInfo has the fields of INFO.
type serverInfo map[string]string

func readInfo(ctx context.Context, conn *redis.Conn) (serverInfo, error) {
	info, err := importer.ParseInfo(conn.Info(ctx))
	return info, classify(err)
}

// number returns a field of INFO as an integer, or 0 if the field is absent. For a version such as 7.2.4, the result
// is the major release.
func (i serverInfo) number(field string) int64 {
	digits, _, _ := strings.Cut(i[field], ".")
	n, _ := strconv.ParseInt(digits, 10, 64)
	return n
}

func (i serverInfo) checkKind() error {
	switch {
	// Refuse a Miruvor server as the target, because it may be the source cluster itself. The export would then
	// overwrite writes made since the dataset was read.
	case i["miruvor_version"] != "":
		return errors.New("it is a router of Miruvor: name a Redis server, or copy between clusters with `miructl backup`")
	case cmp.Or(i["redis_mode"], i["server_mode"]) == "sentinel":
		return errors.New("it is a Sentinel, which holds no keys: name the master")
	case i["cluster_enabled"] == "1":
		return errors.New("it is a node of a Redis Cluster: export into a single server, and move the keys on with `redis-cli --cluster import`")
	case i["role"] == "slave":
		return errors.New("it is a replica: name the master")
	case i.number("redis_version") < oldestRedis:
		return fmt.Errorf("it has version %q: use Redis %d.0 or newer, or Valkey", i["redis_version"], oldestRedis)
	}
	return nil
}

// checkClock fails if the Redis server's clock differs from this machine's by more than clockTolerance. The export
// writes expiries as absolute times, so a wrong clock would make keys expire too early or too late.
func (i serverInfo) checkClock(asked, answered time.Time) error {
	us := i.number("server_time_usec")
	if off := max(asked.Sub(time.UnixMicro(us)), time.UnixMicro(us).Sub(answered)); us != 0 && off > clockTolerance {
		return fmt.Errorf("its clock is %v off this machine's, so keys would expire at the wrong time: set the clocks", off.Round(time.Second))
	}
	return nil
}

// wouldEvict reports whether writing a batch of the given size may push the server over maxmemory, and make it evict
// keys.
func (i serverInfo) wouldEvict(bytes int64) bool {
	limit := i.number("maxmemory")
	return limit > 0 && i["maxmemory_policy"] != "noeviction" && i.number("used_memory")+memoryFactor*bytes > limit
}
