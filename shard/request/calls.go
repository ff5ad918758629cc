package request

// Access classifies a call for charts of traffic: as a client's read, a client's write or internal work.
type Access uint8

const (
	// ClientRead and ClientWrite answer a client.
	ClientRead Access = iota + 1
	ClientWrite
	// Internal calls are steps of a larger operation, or waits. Their count does not measure the clients' traffic.
	Internal
)

// Call says how one type of request is presented to users.
type Call struct {
	// Shown is the name that users see. It names a command or API call, because users do not know the internal steps.
	Shown  string
	Access Access
}

// calls has a row for each name that the function Name can return. A test fails if a row is missing.
var calls = map[string]Call{
	"get":         {"get", ClientRead},
	opReadName:    {"collection_read", ClientRead},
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
	"batch_write":     {"batch_write", ClientWrite},
	"delete_page":     {"delete_range", ClientWrite},
	"txn":             {"txn", ClientWrite}, // routers also count the read-only transactions separately

	"feed_page":   {"watch", Internal},
	"wait":        {"blocking_read", Internal},
	"cut_step":    {"backup_cut", Internal},
	"evict":       {"evict", Internal},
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

// CallOf returns the Call for a request name, as the function Name returns it. For any other string it returns the
// zero Call.
func CallOf(name string) Call { return calls[name] }
