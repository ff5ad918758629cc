package importer

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"

	"github.com/miruvor/miruvor/shard/collection"
)

const (
	// scanCount is the COUNT argument of each SCAN command. Redis examines roughly this many keys per command.
	scanCount = 1000
	// fetchBytes bounds the total size of the values that one request asks for.
	fetchBytes = 16 << 20
)

// Redis is a Source that reads the keys of one running Redis server. It uses SCAN, so the result is of one moment
// only if [Redis.Changed] is false afterwards.
type Redis struct {
	connection Connection
	database   Database
	client     *redis.Client
	info       map[string]string // the fields of the server's INFO at the start of Read
	calls      map[string]int64  // the result of readCalls just after that, which is empty after a failure
	// isWritten is set once the server may have changed since "info" was read.
	isWritten bool

	// lacksFieldExpiry is true if the server cannot expire single fields of a hash. It is set when the server rejects
	// HPEXPIRETIME as an unknown command.
	lacksFieldExpiry bool
}

// NewRedis returns a Source for the Redis server at the connection's first address. It does not connect yet.
func NewRedis(c Connection, database Database) *Redis {
	options := c.RedisOptions()
	options.DB = database.Number
	return &Redis{connection: c, database: database, client: redis.NewClient(options)}
}

// RedisOptions returns the options of a Redis client for the first address in c.Addrs.
func (c Connection) RedisOptions() *redis.Options {
	return &redis.Options{
		Network: c.network, Addr: c.Addrs[0], Username: c.User, Password: c.Password, TLSConfig: c.TLS,
		DialTimeout: c.Timeout, ReadTimeout: c.Timeout, WriteTimeout: c.Timeout, DialerRetries: 1,
		Protocol: 2, DisableIdentity: true,
		MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled},
	}
}

// Close implements Source.
func (r *Redis) Close() { r.client.Close() }

// Read implements Source.
func (r *Redis) Read(ctx context.Context, prefix string, to *Dataset) (err error) {
	defer func() { err = r.explain(err) }()
	if err := r.connect(ctx); err != nil {
		return err
	}
	to.omitUnknownRelease(r.info)
	r.noteAbsentCommands(to)
	if err := r.omitOtherNodes(ctx, to); err != nil {
		return err
	}
	if err := r.readLibraries(ctx, to); err != nil {
		return err
	}
	if err := r.readDatabases(ctx, prefix, to); err != nil {
		return err
	}
	return to.finishLibraries(r.database.Into.Namespace)
}

// connect reads the INFO of the source server, and checks that the server is fit for an import. It refuses a
// Sentinel, which holds no keys. It also refuses a replica that has lost its master, because the replica's data may
// be incomplete.
func (r *Redis) connect(ctx context.Context) (err error) {
	if r.info, err = r.readInfo(ctx); err != nil {
		if _, answered := errors.AsType[redis.Error](err); !answered {
			return fmt.Errorf("%w (%w)", ErrUnreachable, err)
		}
		return err
	}
	r.calls, _ = r.readCalls(ctx) // Only some steps need them, and those report their absence.
	if r.info["redis_mode"] == "sentinel" {
		return errors.New("it is a Sentinel, which holds no keys: name the master")
	}
	if r.info["master_link_status"] == "down" {
		return errors.New("it is a replica that has lost its master, and may lack keys: name the master")
	}
	return nil
}

func (s *Dataset) omitUnknownRelease(info map[string]string) {
	if release := unknownRelease(info); release != "" {
		s.omitted.Add("whatever a release newer than this miructl adds to keys", release)
	}
}

// unknownRelease returns "" unless INFO is of a release after the newest whose keys the import knows. A new type
// of key is listed as omitted, but a new property of a known type would be dropped unnoticed.
func unknownRelease(info map[string]string) string {
	server, version, known := "Redis", info["redis_version"], [2]int{8, 10}
	if ofValkey := info["valkey_version"]; ofValkey != "" {
		server, version, known = "Valkey", ofValkey, [2]int{9, 1}
	}
	var has [2]int
	if _, err := fmt.Sscanf(version, "%d.%d", &has[0], &has[1]); err != nil || slices.Compare(has[:], known[:]) <= 0 {
		return ""
	}
	return server + " " + version
}

func (r *Redis) explain(err error) error {
	if err == nil {
		return nil
	}
	var remedy string
	switch code, _, _ := strings.Cut(err.Error(), " "); code {
	case "NOAUTH", "WRONGPASS":
		remedy = "; check --source-user and --source-password-file"
	case "NOPERM":
		remedy = "; the user needs the keys, and +@read +info +select +cluster|nodes +function|list +command|info"
	case "WRONGTYPE", "NOGROUP":
		remedy = "; a key was replaced while it was read: stop the writers, or import an RDB file"
	case "MOVED", "ASK":
		remedy = "; name a master of the Redis Cluster, at a time when no slot is moving"
	}
	return fmt.Errorf("Redis at %s: %w%s", r.connection.Addrs[0], r.connection.Hide(err), remedy)
}

func (r *Redis) readInfo(ctx context.Context) (map[string]string, error) {
	return ParseInfo(r.client.Info(ctx))
}

// ParseInfo returns the fields of a reply of INFO.
func ParseInfo(reply *redis.StringCmd) (map[string]string, error) {
	text, err := reply.Result()
	fields := map[string]string{}
	for line := range strings.Lines(text) {
		if name, value, ok := strings.Cut(strings.TrimSpace(line), ":"); ok {
			fields[name] = value
		}
	}
	return fields, err
}

// An import reads only one server, even if that server belongs to a Redis Cluster. omitOtherNodes adds the cluster's
// other masters to the import's summary, so the user sees that their keys are not copied. It does not connect to
// those masters.
func (r *Redis) omitOtherNodes(ctx context.Context, to *Dataset) error {
	if r.info["cluster_enabled"] != "1" || r.database.OneNode {
		return nil
	}
	nodes, err := r.client.ClusterNodes(ctx).Result()
	for line := range strings.Lines(nodes) {
		const addr, flags, firstSlot = 1, 2, 8
		if fields := strings.Fields(line); len(fields) > firstSlot && !strings.Contains(fields[flags], "myself") {
			node, _, _ := strings.Cut(fields[addr], "@")
			to.omit("other node of the Redis Cluster (see --one-node)", node)
		}
	}
	return err
}

// globEscaper escapes the glob characters in a text, so that a pattern of SCAN matches the text literally.
var globEscaper = strings.NewReplacer(`\`, `\\`, `*`, `\*`, `?`, `\?`, `[`, `\[`)

// scan passes the keys with a prefix to the callback, one page of SCAN at a time. A key may come twice if Redis
// shrinks its hash table meanwhile.
func scan(ctx context.Context, from *redis.Client, prefix string, page func([]string) error) error {
	for cursor := uint64(0); ; {
		keys, next, err := from.Scan(ctx, cursor, globEscaper.Replace(prefix)+"*", scanCount).Result()
		if err != nil {
			return err
		}
		if err := page(keys); err != nil {
			return err
		}
		if next == 0 {
			return nil
		}
		cursor = next
	}
}

// readPage reads the given keys from Redis into the import's temporary copy. It asks for the lengths of strings
// first, so that it never fetches a value that is too large for the cluster.
func (r *Redis) readPage(ctx context.Context, keys []string, to *Dataset) error {
	keys, collections, err := r.sortByType(ctx, keys, to)
	if err != nil {
		return err
	}
	if err := r.readCollections(ctx, collections, to); err != nil {
		return err
	}
	pipe, lengths := r.client.Pipeline(), make([]*redis.IntCmd, len(keys))
	for i, key := range keys {
		lengths[i] = pipe.StrLen(ctx, key)
	}
	if _, err := pipe.Exec(ctx); err != nil {
		return err
	}
	var batch []string
	var size int64
	for i, key := range keys {
		if isBitmap(lengths[i].Val()) {
			if err := r.readBitmap(ctx, key, lengths[i].Val(), to); err != nil {
				return err
			}
			continue
		}
		if !to.admit(key, lengths[i].Val()) {
			continue
		}
		batch = append(batch, key)
		size += lengths[i].Val()
		if size < fetchBytes {
			continue
		}
		if err := r.fetch(ctx, batch, to); err != nil {
			return err
		}
		batch, size = nil, 0
	}
	return r.fetch(ctx, batch, to)
}

// sortByType divides keys into strings and collections. Keys of any other type belong to Redis modules, and are
// reported as left out.
func (r *Redis) sortByType(ctx context.Context, keys []string, to *Dataset) (plain []string, collections []typedKey, err error) {
	pipe, types := r.client.Pipeline(), make([]*redis.StatusCmd, len(keys))
	for i, key := range keys {
		types[i] = pipe.Type(ctx, key)
	}
	if _, err := pipe.Exec(ctx); err != nil {
		return nil, nil, err
	}
	for i, key := range keys {
		kind := types[i].Val()
		switch t, known := collection.TypeNamed(kind); {
		case kind == "none":
			to.Expired++
		case kind == "string":
			plain = append(plain, key)
		case !known:
			to.omit("key of type "+kind, key)
		case to.admit(key, 0):
			collections = append(collections, typedKey{key, t})
		}
	}
	return plain, collections, nil
}

// PTTL returns these values for a key without an expiry, and for a missing key.
const noExpiry, noKey = -1, -2

// expiryOfTTL converts a reply of PTTL to a time in ms since 1970, or to 0 for no expiry. A missing key gets a time
// in the past.
func expiryOfTTL(ttl int64) int64 {
	if ttl == noExpiry {
		return 0
	}
	return expiryAfter(ttl)
}

func (r *Redis) fetch(ctx context.Context, keys []string, to *Dataset) error {
	pipe, values, ttls := r.client.Pipeline(), make([]*redis.StringCmd, len(keys)), make([]*redis.Cmd, len(keys))
	for i, key := range keys {
		values[i] = pipe.Get(ctx, key)
		// Send PTTL as a raw command. The client's PTTL method returns a time.Duration, which overflows for very long
		// TTLs.
		ttls[i] = pipe.Do(ctx, "pttl", key)
	}
	if _, err := pipe.Exec(ctx); err != nil && !errors.Is(err, redis.Nil) {
		return err
	}
	for i, key := range keys {
		ttl, err := ttls[i].Int64()
		if err != nil {
			return err
		}
		value, err := values[i].Bytes()
		if errors.Is(err, redis.Nil) || ttl == noKey {
			to.Expired++
			continue
		}
		if err != nil {
			return err
		}
		if err := to.add(entry{Key: []byte(key), Value: value, ExpiryMs: expiryOfTTL(ttl)}); err != nil {
			return err
		}
	}
	return nil
}
