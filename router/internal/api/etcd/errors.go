package etcd

import (
	"context"
	"errors"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/proto/kvpb"
	core "github.com/miruvor/miruvor/shard/etcd"
)

// These errors end a read that cannot finish. Starting it again gives the result, or the error for the client.
var (
	errJumped  = errors.New("the etcd has been restored or recovered during the read")
	errTrimmed = errors.New("the history has been trimmed during the read")
)

func overtaken(err error) bool { return errors.Is(err, errJumped) || errors.Is(err, errTrimmed) }

// Clients recognize etcd's errors by their exact text, so those cannot carry a remedy.
var (
	errorOfRefusal = map[core.Refusal]error{
		core.KeyNotFound:    rpctypes.ErrGRPCKeyNotFound,
		core.LeaseNotFound:  rpctypes.ErrGRPCLeaseNotFound,
		core.LeaseExists:    rpctypes.ErrGRPCLeaseExist,
		core.Compacted:      rpctypes.ErrGRPCCompacted,
		core.FutureRevision: rpctypes.ErrGRPCFutureRev,
		core.EmptyKey:       rpctypes.ErrGRPCEmptyKey,
		core.ValueProvided:  rpctypes.ErrGRPCValueProvided,
		core.LeaseProvided:  rpctypes.ErrGRPCLeaseProvided,
		core.DuplicateKey:   rpctypes.ErrGRPCDuplicateKey,
		core.TooManyOps:     rpctypes.ErrGRPCTooManyOps,
		core.TooLarge:       rpctypes.ErrGRPCRequestTooLarge,
		core.TTLTooLarge:    rpctypes.ErrGRPCLeaseTTLTooLarge,
	}
	errorOfReason = map[kvpb.Reason]error{
		kvpb.Reason_REASON_BUSY:           rpctypes.ErrGRPCRequestTooManyRequests,
		kvpb.Reason_REASON_QUOTA_EXCEEDED: rpctypes.ErrGRPCNoSpace,
		kvpb.Reason_REASON_TOO_LARGE:      rpctypes.ErrGRPCRequestTooLarge,
		kvpb.Reason_REASON_NOT_LEADER:     rpctypes.ErrGRPCNoLeader,
		kvpb.Reason_REASON_NO_QUORUM:      rpctypes.ErrGRPCNoLeader,
		kvpb.Reason_REASON_NO_SHARD:       rpctypes.ErrGRPCNoLeader,
		kvpb.Reason_REASON_EPOCH_STALE:    rpctypes.ErrGRPCNoLeader,
		kvpb.Reason_REASON_SHUTTING_DOWN:  rpctypes.ErrGRPCStopped,
		kvpb.Reason_REASON_DEADLINE:       rpctypes.ErrGRPCTimeout,

		kvpb.Reason_REASON_UNAUTHENTICATED:   rpctypes.ErrGRPCInvalidAuthToken,
		kvpb.Reason_REASON_PERMISSION_DENIED: rpctypes.ErrGRPCPermissionDenied,
	}
)

// toEtcd returns the error that a client gets. It leaves nil and etcd's own errors alone.
func toEtcd(err error) error {
	if err == nil {
		return nil
	}
	if why, ok := errors.AsType[core.Refusal](err); ok {
		return ofRefusal(why)
	}
	d := kvpb.DetailOf(err)
	switch {
	case d.GetKind() == kvpb.Kind_KIND_UNKNOWN, overtaken(err):
		return rpctypes.ErrGRPCTimeout
	case errorOfReason[d.GetReason()] != nil:
		return errorOfReason[d.Reason]
	case d != nil:
		return explained(d)
	case errors.Is(err, core.ErrDamaged):
		return status.Errorf(codes.DataLoss, "miruvor: %v: upgrade this router, or restore the namespace from a backup", err)
	case errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		return status.FromContextError(err).Err()
	}
	return err
}

func ofRefusal(why core.Refusal) error {
	if err := errorOfRefusal[why]; err != nil {
		return err
	}
	code := codes.InvalidArgument
	switch why {
	case core.NoHead:
		code = codes.FailedPrecondition
	case core.Damaged:
		code = codes.DataLoss
	default:
	}
	return status.Error(code, "miruvor: "+why.Error())
}

// openLater refuses a stream for an overload. etcd's client gives up all watches of a stream after "too many requests",
// but opens it again after this error.
func openLater(cause string) error { return status.Error(codes.Unavailable, "miruvor: "+cause) }

// afterWrite returns the error of a write that has been applied, but whose results cannot be read. It must not look
// like a refusal, which clients would answer by sending the write again.
func afterWrite(err error, revision int64) error {
	st := status.Convert(toEtcd(err))
	if st.Code() == codes.Unavailable {
		return rpctypes.ErrGRPCTimeout
	}
	return status.Errorf(codes.Unknown, "miruvor: the write has been applied at revision %d, but its results could not be read: %s", revision, st.Message())
}
