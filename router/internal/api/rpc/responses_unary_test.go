package rpc

import (
	"context"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/proto/loadpb"
)

func TestLargeReportsOfLoadCountAsUnreadResponses(t *testing.T) {
	large := strings.Repeat("x", 4<<10)
	for _, response := range []any{
		&loadpb.GetLoadResponse{Users: []*loadpb.Usage{{User: large}}},
		&loadpb.ListClientsResponse{Clients: []*loadpb.Client{{Name: large}}},
	} {
		limiter := responseLimiter{budget: &budget.Budget{Max: 1 << 20}}
		_, err := limiter.intercept(t.Context(), nil, nil, func(context.Context, any) (any, error) { return response, nil })
		if used := limiter.budget.Used(); err != nil || used < int64(len(large)) {
			t.Errorf("%T: %d bytes are charged, %v", response, used, err)
		}
	}
}
