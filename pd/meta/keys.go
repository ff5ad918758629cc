package meta

import (
	"encoding/json"
	"fmt"
	"strconv"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
)

// Format is the newest version of the records below. The version in use is the
// cluster's feature level. It is stored under formatKey, and a driver does not
// campaign if it finds a newer one (L8).
const Format = uint32(level.Newest)

// The layout in etcd. Values are JSON, so that they are readable with etcdctl.
const (
	root         = "/miruvor/"
	formatKey    = root + "format"
	clusterKey   = root + "cluster"
	bootstrapKey = root + "founding"
	lastStoreKey = root + "ids/store" // the highest store id ever given
	lastShardKey = root + "ids/shard" // the highest shard id ever given
	// the highest reserved operation number
	lastOperationKey = root + "ids/operator"
	storePrefix      = root + "stores/"
	shardPrefix      = root + "shards/"
	// placement settings, pauses and admin requests
	schedulerConfigKey = root + "steering"
	// settings that releases of level 1 do not have
	laterSettingsKey = root + "settings"
	// users, roles and quotas
	accessKey = root + "access"
	// the store that may stop
	stopGrantKey = root + "stop-grant"
	// routers that have not announced their stop
	routersKey = root + "routers"
	// how many placement drivers there should be
	driversKey = root + "drivers"
	// directory id -> store id
	directoryPrefix = root + "directories/"
	// the offset that is added to term numbers after the records were rebuilt from the stores
	termBaseKey = root + "ids/term"
	// The state of a rebuild (rebuild.go), which stores do not copy.
	rebuildPrefix = root + "rebuild/"
	outdatedKey   = rebuildPrefix + "outdated"
	stagedKey     = rebuildPrefix + "staged"
	stagedPrefix  = rebuildPrefix + "records"
	// The election's keys, one per candidate, under the candidate's lease.
	electionPrefix = root + "election"
	// These hold the last terms (rebuild_history.go), and how far the stores have synced (witness.go). They begin
	// with electionPrefix because no release copies such keys to the stores. The election ignores them, because a
	// candidate's key has a slash after the prefix.
	historyKey = electionPrefix + "-history"
	syncedKey  = electionPrefix + "-witness"
	// This holds the targets of the last administrative calls. It is not copied to the stores either.
	callsKey = electionPrefix + "-calls"
	// the last change of the drivers' addresses
	relocationKey = root + "relocation"
)

// Ids are written with leading zeros so that etcd's order is that of numbers.
func storeKey(id ident.StoreID) string { return fmt.Sprintf("%s%010d", storePrefix, uint64(id)) }
func shardKey(id ident.ShardID) string { return fmt.Sprintf("%s%020d", shardPrefix, uint64(id)) }

func directoryKey(id string) string { return directoryPrefix + id }

// parseNumber reads a counter or an id. What is not there counts as zero.
func parseNumber(value []byte) (uint64, error) {
	if len(value) == 0 {
		return 0, nil
	}
	n, err := strconv.ParseUint(string(value), 10, 64)
	if err != nil {
		return 0, fmt.Errorf("etcd holds a damaged number: %w", err)
	}
	return n, nil
}

func encodeNumber(n uint64) string { return strconv.FormatUint(n, 10) }

func encode(m proto.Message) (string, error) {
	b, err := protojson.Marshal(m)
	return string(b), err
}

func decode(key, value []byte, m proto.Message) error {
	if err := protojson.Unmarshal(value, m); err != nil {
		return fmt.Errorf("etcd holds a damaged record %s: %w", key, err)
	}
	return nil
}

func encodeJSON(v any) (string, error) {
	b, err := json.Marshal(v)
	return string(b), err
}

func decodeJSON(key, value []byte, v any) error {
	if err := json.Unmarshal(value, v); err != nil {
		return fmt.Errorf("etcd holds a damaged record %s: %w", key, err)
	}
	return nil
}
