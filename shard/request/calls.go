package request

// Access classifies a call for charts of traffic: as a client's read, a client's write or internal work.
type Access uint8

const (
	// ClientRead and ClientWrite are for requests that read or write data for a client, such as a get or a put.
	ClientRead Access = iota + 1
	ClientWrite
	// Internal is for requests that are not counted as clients' reads or writes. Examples are eviction, waiting for a
	// key to change, and the cleanup after a transaction.
	Internal
)

// Call gives the user-facing name of one type of request, and classifies it as a read, a write or internal work.
type Call struct {
	// Shown is the name under which users see this type of request. An internal step takes the name of its API call:
	// "scan_page" is shown as "scan".
	Shown  string
	Access Access
}

// calls says how each type of request is presented to users. A test checks that it has an entry for every name that
// the function Name can return.
var calls = map[string]Call{
	"get":         {"get", ClientRead},
	opReadName:    {"collection_read", ClientRead},
	etcdReadName:  {"etcd_read", ClientRead},
	"fetch_nodes": {"collection_read", ClientRead},
	"scan_page":   {"scan", ClientRead},
	"pin_page":    {"backup_scan", ClientRead},
	"pin_get":     {"backup_get", ClientRead},

	"put":             {"put", ClientWrite},
	"delete":          {"delete", ClientWrite},
	"increment":       {"increment", ClientWrite},
	"increment_float": {"increment_float", ClientWrite},
	"append":          {"append", ClientWrite},
	"set_range":       {"set_range", ClientWrite},
	"set_bit":         {"set_bit", ClientWrite},
	"expire":          {"expire", ClientWrite},
	"collection":      {"collection_write", ClientWrite},
	"etcd":            {"etcd_write", ClientWrite},
	"batch_write":     {"batch_write", ClientWrite},
	"delete_page":     {"delete_range", ClientWrite},
	// A transaction counts as a write even if it only reads. Routers have a separate count of read-only transactions.
	"txn": {"txn", ClientWrite},

	"feed_page":   {"watch", Internal},
	"wait":        {"blocking_read", Internal},
	"cut_step":    {"backup_cut", Internal},
	"evict":       {"evict", Internal},
	"set_gate":    {"set_gate", Internal},
	"set_freeze":  {"freeze", Internal},
	"set_mode":    {"set_mode", Internal},
	"counters":    {"count_keys", Internal},
	"open_txns":   {"list_transactions", Internal},
	"fetch":       {"txn", Internal},
	"large_txn":   {"txn", Internal},
	"txn_prepare": {"txn", Internal},
	"txn_decide":  {"txn", Internal},
	"txn_finish":  {"txn", Internal},
	"txn_abort":   {"txn", Internal},
	"txn_forget":  {"txn", Internal},
}

// CallOf says how requests with the given name, such as "scan_page", are presented to users. For an unknown name it
// returns the zero Call.
func CallOf(name string) Call { return calls[name] }
