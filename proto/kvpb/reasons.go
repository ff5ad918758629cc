package kvpb

import (
	"net/http"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
)

//go:generate go test -run TestDocumentIsCurrent -update .

// Retrier says which component may retry a failed request automatically.
type Retrier string

const (
	// RouterRetries marks errors after which the router retries the request. A client sees one only if the deadline
	// has passed, or if the router itself is busy or stopping.
	RouterRetries Retrier = "the router, within the deadline"
	// ClientRetries means that the request had no effect, and may succeed if the client sends it again later.
	ClientRetries Retrier = "the client, after a pause"
	// NoRetry means that the same request would fail in the same way.
	NoRetry Retrier = "nobody: change the request"
	// NobodyRetries is another name for NoRetry.
	NobodyRetries = NoRetry
	// ReadsOnly means that only reads are retried automatically. An application may repeat a write itself, if
	// applying the write twice is harmless.
	ReadsOnly Retrier = "reads: the router; writes: nobody blindly"
	// InSession means that a write may be retried if it belongs to a session. A session numbers its writes, so that
	// the shard can recognize a retry. The write then takes effect only once, and the retry returns the first
	// outcome.
	InSession Retrier = "the router, in a session"
)

// Row describes one error reason: its meaning, and its form in gRPC, HTTP and the Redis protocol.
type Row struct {
	Reason Reason
	Kind   Kind
	// Code is the gRPC status code. It is never UNAVAILABLE for an unknown outcome, because generic gRPC clients
	// retry that code automatically and could apply a write twice.
	Code codes.Code
	HTTP int
	// Redis is the start of the error reply for Redis clients. Usually it is one word, and the error's message
	// follows. For some errors Miruvor copies the exact text that real Redis sends. The field then holds the whole
	// reply.
	Redis   string
	Retry   Retrier
	Meaning string
	Remedy  string
}

// Name returns the reason's name without the prefix REASON_, such as "BUSY".
func (r Row) Name() string { return strings.TrimPrefix(r.Reason.String(), "REASON_") }

// RowOf returns the description of an error reason. A reason that this build does not know is treated as
// REASON_UNSPECIFIED, because the only safe assumption is that the outcome is unknown.
func RowOf(r Reason) Row {
	i := slices.IndexFunc(table, func(row Row) bool { return row.Reason == r })
	if i < 0 {
		return table[0]
	}
	return table[i]
}

// Rows returns the descriptions of all error reasons, in the order of the enum.
func Rows() []Row { return slices.Clone(table) }

// table describes every error reason. It must not be modified.
var table = []Row{
	{
		Reason_REASON_UNSPECIFIED, Kind_KIND_UNKNOWN, codes.Unknown, http.StatusGatewayTimeout, "UNKNOWN", ReadsOnly,
		"The other side gave a reason that this build does not know.",
		"Bring all processes to one version; until then read the key to check the outcome.",
	},
	{
		Reason_REASON_NOT_LEADER, Kind_KIND_REFUSED, codes.Unavailable, http.StatusServiceUnavailable, "CLUSTERDOWN", RouterRetries,
		"The store does not lead the shard; the detail may name the leader.",
		"None: an election takes about 0.1 s after a crash, and a second if the leader hangs. If it persists, see `miructl cluster status`.",
	},
	{
		Reason_REASON_EPOCH_STALE, Kind_KIND_REFUSED, codes.Unavailable, http.StatusServiceUnavailable, "TRYAGAIN", RouterRetries,
		"The router's routes are stale.",
		"None: the router waits for newer routes. If it persists, check that the router reaches a placement driver.",
	},
	{
		Reason_REASON_BUSY, Kind_KIND_REFUSED, codes.ResourceExhausted, http.StatusTooManyRequests, "TRYAGAIN", RouterRetries,
		"A queue of the router or store is full, RocksDB stalls writes, most replicas lag with their syncs, a disk is almost full, transactions kept a key locked, " +
			"a quota of requests or bytes per second is used up, or writes wait for a count of stored bytes.",
		"Retry after the detail's `retry_after_ms`: a router returns its own refusals at once. If it persists, reduce the load or add stores.",
	},
	{
		Reason_REASON_NO_SHARD, Kind_KIND_REFUSED, codes.Unavailable, http.StatusServiceUnavailable, "CLUSTERDOWN", RouterRetries,
		"The store does not host the shard, or no shard owns the key's hash.",
		"None: replicas move. If it persists, see `miructl shard get --key`.",
	},
	{
		Reason_REASON_TOO_LARGE, Kind_KIND_REFUSED, codes.InvalidArgument, http.StatusRequestEntityTooLarge, "ERR", NoRetry,
		"The key, the value or the batch exceeds a limit; the message names it.",
		"Keys 1 B to 4 KiB, values up to 4 MiB, batches up to 1,024 operations and 8 MiB, writing at most 128 MiB of values.",
	},
	{
		Reason_REASON_CROSS_SHARD, Kind_KIND_REFUSED, codes.InvalidArgument, http.StatusBadRequest, "CROSSSLOT", NoRetry,
		"This release never returns it: atomic batches and transactions can span shards. In an old cluster, their keys needed one shard or one tag.",
		"Upgrade the cluster, or give the keys one {tag}.",
	},
	{
		Reason_REASON_WRONG_CLUSTER, Kind_KIND_REFUSED, codes.FailedPrecondition, http.StatusMisdirectedRequest, "ERR", NoRetry,
		"The process belongs to another cluster.",
		"Compare the addresses given to the processes; the message names both cluster ids.",
	},
	{
		Reason_REASON_INVALID_ARGUMENT, Kind_KIND_REFUSED, codes.InvalidArgument, http.StatusBadRequest, "ERR", NoRetry,
		"The request is inconsistent or incomplete; the message says how.",
		"Correct the request.",
	},
	{
		Reason_REASON_NOT_AN_INTEGER, Kind_KIND_REFUSED, codes.FailedPrecondition, http.StatusConflict,
		"ERR value is not an integer or out of range", NoRetry,
		"Increment found a value that is not a decimal integer of 64 bits.",
		"Put an integer under the key first.",
	},
	{
		Reason_REASON_NO_QUORUM, Kind_KIND_REFUSED, codes.Unavailable, http.StatusServiceUnavailable, "CLUSTERDOWN", ClientRetries,
		"The shard had no leader that could be reached within the deadline.",
		"Start the stores that the message names; a majority of a shard's replicas must run.",
	},
	{
		Reason_REASON_NOT_READY, Kind_KIND_REFUSED, codes.Unavailable, http.StatusServiceUnavailable, "LOADING", ClientRetries,
		"The router has no routes yet, or cannot get the current routes or users.",
		"Check that a placement driver runs and that the router's --pd names it; `/readyz` tells the cause.",
	},
	{
		Reason_REASON_SHUTTING_DOWN, Kind_KIND_REFUSED, codes.Unavailable, http.StatusServiceUnavailable, "TRYAGAIN", RouterRetries,
		"The process is stopping and takes no new requests.",
		"Use another router; a store's shards elect another leader by themselves.",
	},
	{
		Reason_REASON_DEADLINE, Kind_KIND_REFUSED, codes.DeadlineExceeded, http.StatusGatewayTimeout, "TRYAGAIN", ClientRetries,
		"The deadline passed before the request could have had an effect. A router tries for 10 minutes at most, whatever the deadline.",
		"Allow more time, or send less at once.",
	},
	{
		Reason_REASON_UNIMPLEMENTED, Kind_KIND_REFUSED, codes.Unimplemented, http.StatusNotImplemented, "ERR", NoRetry,
		"The process does not serve this call, or the cluster's feature level is too low for it.",
		"Bring all processes to one version. Then see `miructl cluster level`: the level rises after a waiting time.",
	},
	{
		Reason_REASON_NOT_A_NUMBER, Kind_KIND_REFUSED, codes.FailedPrecondition, http.StatusConflict,
		"ERR value is not a valid float", NoRetry,
		"IncrementFloat found a value that is not a decimal number.",
		"Put a number under the key first.",
	},
	{
		Reason_REASON_OVERFLOW, Kind_KIND_REFUSED, codes.FailedPrecondition, http.StatusConflict,
		"ERR increment or decrement would overflow", NoRetry,
		"The sum would leave the range of 64-bit integers, or would not be a finite number.",
		"Add less, or put another number under the key first.",
	},
	{
		Reason_REASON_CLOCK_SKEW, Kind_KIND_REFUSED, codes.FailedPrecondition, http.StatusServiceUnavailable, "TRYAGAIN", ClientRetries,
		"The write's timestamp is far from the store's time, which the detail gives.",
		"None: the sender corrects its timestamp. If it persists, check the clocks of the machines.",
	},
	{
		Reason_REASON_TOO_STALE, Kind_KIND_REFUSED, codes.Unavailable, http.StatusServiceUnavailable, "TRYAGAIN", RouterRetries,
		"The replica's state is older than the stale read allows.",
		"None: the router asks the leader. If it persists, allow a greater age.",
	},
	{
		Reason_REASON_HISTORY_GONE, Kind_KIND_REFUSED, codes.OutOfRange, http.StatusGone, "ERR", NoRetry,
		"A watch cannot go on without a gap: its next changes were trimmed, a recovery may have lost changes, or its token is of another cluster.",
		"Watch again with the state first and without the token. If it happens often, read faster or raise the stores' `--feed-retain`.",
	},
	{
		Reason_REASON_CUT_LOST, Kind_KIND_REFUSED, codes.FailedPrecondition, http.StatusGone, "ERR", NoRetry,
		"A snapshot or a cut cannot be read any more: it was released or has expired, or one of its stores restarted, ran short of disk space " +
			"or is unreachable. A snapshot expires after 30 s without a read and after an hour in any case, and a cut after 2 minutes without a scan.",
		"Create another one and read it from the start. `miructl backup create` does so twice.",
	},
	{
		Reason_REASON_READ_ONLY, Kind_KIND_REFUSED, codes.FailedPrecondition, http.StatusForbidden, "READONLY", NoRetry,
		"The cluster is a standby, or was made read-only.",
		"Write to the primary cluster. `miructl standby promote` makes a standby writable, and `miructl cluster mode read-write` any other cluster.",
	},
	{
		Reason_REASON_LEADERSHIP_LOST, Kind_KIND_UNKNOWN, codes.Unknown, http.StatusGatewayTimeout, "UNKNOWN", InSession,
		"Leadership moved while the write was in the log.",
		"Read the key to see whether it was applied, or repeat it if applying it twice does no harm.",
	},
	{
		Reason_REASON_DEADLINE_PASSED, Kind_KIND_UNKNOWN, codes.DeadlineExceeded, http.StatusGatewayTimeout, "UNKNOWN", ReadsOnly,
		"The deadline passed while the write was in flight.",
		"Read the key to see whether it was applied, or repeat it if applying it twice does no harm.",
	},
	{
		Reason_REASON_CONNECTION_LOST, Kind_KIND_UNKNOWN, codes.Unknown, http.StatusGatewayTimeout, "UNKNOWN", InSession,
		"The connection broke while the write was in flight.",
		"Read the key to see whether it was applied, or repeat it if applying it twice does no harm.",
	},
	{
		Reason_REASON_SESSION_EXPIRED, Kind_KIND_UNKNOWN, codes.Unknown, http.StatusGatewayTimeout, "UNKNOWN", ReadsOnly,
		"The shard no longer has the result of the first attempt, and did not apply the retry. A client with a slow clock may get this once on a first attempt.",
		"Read the key to see whether it was applied.",
	},
	{
		Reason_REASON_FAULT, Kind_KIND_FAULT, codes.Internal, http.StatusInternalServerError, "UNKNOWN", ReadsOnly,
		"A disk error or a broken invariant; the store stops rather than answer wrongly. A write may have had its effect. " +
			"A read of a damaged block fails after three attempts, and the store keeps running.",
		"Read the store's log, replace the disk if it is at fault; the other replicas serve meanwhile.",
	},
	{
		Reason_REASON_UNAUTHENTICATED, Kind_KIND_REFUSED, codes.Unauthenticated, http.StatusUnauthorized, "NOAUTH", NoRetry,
		"The cluster has users, and the credentials are missing, wrong or no longer valid.",
		"Give a user and password, a token, or a client certificate that names a user.",
	},
	{
		Reason_REASON_PERMISSION_DENIED, Kind_KIND_REFUSED, codes.PermissionDenied, http.StatusForbidden, "NOPERM", NoRetry,
		"The user lacks a right that the request needs; the message names it.",
		"Ask an administrator for the right, or limit a scan to a prefix that the user may read.",
	},
	{
		Reason_REASON_QUOTA_EXCEEDED, Kind_KIND_REFUSED, codes.ResourceExhausted, http.StatusInsufficientStorage, "OOM", NoRetry,
		"The user or the cluster has reached its quota of keys or of storage, has too many open snapshots, or the disks of the shard are almost full.",
		"Delete data or close snapshots, or ask an administrator to raise the quota or to add disk space.",
	},
}
