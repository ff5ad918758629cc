package main

import (
	"context"
	"time"

	"github.com/miruvor/miruvor/router/client"
)

// allow counts a request, and reports whether it is within the limit. The first request creates
// the counter and its expiry in one step, so no crash leaves a counter that never expires.
//
// The client retries the transaction in its session, so a request counts once.
func allow(ctx context.Context, kv *client.Client, user string, limit int64, window time.Duration) (bool, error) {
	key := []byte("rate/" + user)
	result, err := kv.Txn(ctx, client.Txn{
		If:   []client.Comparison{client.Compare(key, client.IfAbsent())},
		Then: []client.Op{client.PutOp(key, []byte("1"), client.TTL(window))},
		Else: []client.Op{client.IncrementOp(key, 1)},
	})
	switch {
	case err != nil:
		return false, err
	case result.Succeeded:
		return true, nil
	}
	return result.Outcomes[0].Write.Sum <= limit, nil
}
