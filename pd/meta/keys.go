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

// Format is the newest format version of the records in etcd. The version in use equals the cluster's feature level,
// and is stored under formatKey. A driver does not campaign if the stored version is newer than Format (L8).
const Format = uint32(level.Newest)

// The keys that the placement driver uses in etcd. Values are JSON, so that they are readable with etcdctl.
const (
	root               = "/miruvor/"
	formatKey          = root + "format"
	clusterKey         = root + "cluster"
	bootstrapKey       = root + "founding"
	lastStoreKey       = root + "ids/store" // the highest store id ever given
	lastShardKey       = root + "ids/shard" // the highest shard id ever given
	lastOperationKey   = root + "ids/operator"
	storePrefix        = root + "stores/"
	shardPrefix        = root + "shards/"
	schedulerConfigKey = root + "steering"
	// laterSettingsKey holds some of the settings if a release up to 1.0.0-rc.4 has written them last.
	laterSettingsKey = root + "settings"
	// accessKey holds the users, roles and quotas.
	accessKey    = root + "access"
	stopGrantKey = root + "stop-grant"
	// routersKey lists the routers that should be running. A router leaves the list when it announces its shutdown.
	routersKey = root + "routers"
	// driversKey holds the expected number of placement drivers.
	driversKey = root + "drivers"
	// weightScaleKey holds the size of a disk of weight 1.
	weightScaleKey = root + "weight-scale"
	// The keys under directoryPrefix map the ID of a data directory to the ID of the store that owns it.
	directoryPrefix = root + "directories/"
	// termBaseKey holds an offset for the drivers' term numbers. These numbers come from etcd revisions, which start
	// over when a lost etcd is rebuilt. The offset keeps new numbers above the old ones.
	termBaseKey = root + "ids/term"
	// These keys track the rebuilding of etcd's records from the copies that stores keep (rebuild.go). They are not
	// part of those copies.
	rebuildPrefix = root + "rebuild/"
	outdatedKey   = rebuildPrefix + "outdated"
	stagedKey     = rebuildPrefix + "staged"
	stagedPrefix  = rebuildPrefix + "records"
	// electionPrefix begins the keys of the leader election. Each candidate has one key, which is attached to its
	// lease.
	electionPrefix = root + "election"
	// historyKey lists the drivers' recent periods as leader (rebuild_history.go). syncedKey holds how far each store
	// has synced its data to disk (witness.go).
	//
	// Stores keep a backup copy of most etcd keys, but must not get these two. The keys borrow electionPrefix because
	// no release copies keys with that prefix. They do not disturb the election, which reads only under
	// electionPrefix + "/".
	historyKey = electionPrefix + "-history"
	syncedKey  = electionPrefix + "-witness"
	// callsKey makes retries of admin calls safe. It holds the target that the driver chose for each recent call, such
	// as the destination store of a move. The prefix keeps this key out of the stores' backup copies of etcd.
	callsKey = electionPrefix + "-calls"
	// eventPrefix begins the key of each recent event. The stores' copies must not have these keys, which get deleted.
	eventPrefix = electionPrefix + "-events/"
	// uncopiedKey exists while the stores of a raised cluster await their first copies. It gets deleted too.
	uncopiedKey = electionPrefix + "-uncopied"
	// relocationKey records the last change of the drivers' addresses.
	relocationKey = root + "relocation"
)

// IDs are padded with zeros, so that etcd sorts the keys in numerical order.
func storeKey(id ident.StoreID) string { return fmt.Sprintf("%s%010d", storePrefix, uint64(id)) }
func shardKey(id ident.ShardID) string { return fmt.Sprintf("%s%020d", shardPrefix, uint64(id)) }

func eventKey(id uint64) string { return fmt.Sprintf("%s%020d", eventPrefix, id) }

func directoryKey(id string) string { return directoryPrefix + id }

// parseNumber parses a counter or an ID. An empty value counts as zero.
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
