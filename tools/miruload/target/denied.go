package target

import (
	"errors"
	"net/http"

	"github.com/redis/go-redis/v9"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
)

// denied reports whether an error of any client means that the credentials are wrong or lack a permission.
func denied(err error) bool {
	if e, ok := errors.AsType[*client.Error](err); ok {
		return deniedReason(e.Reason)
	}
	if e, ok := errors.AsType[httpFailure](err); ok {
		return e.status == http.StatusUnauthorized || e.status == http.StatusForbidden
	}
	return redis.IsAuthError(err) || redis.IsPermissionError(err) || deniedReason(kvpb.DetailOf(err).GetReason())
}

func deniedReason(r kvpb.Reason) bool {
	return r == kvpb.Reason_REASON_UNAUTHENTICATED || r == kvpb.Reason_REASON_PERMISSION_DENIED
}
