package recording

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/miruvor/miruvor/internal/dial"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/tools/miruload/cluster"
)

// renewEvery is well within feedRetain.
const renewEvery = 25 * time.Second

// unwatched keeps the shards of a cluster recording while no router fetches their changes. A router
// goes on fetching after its last watch, so each watch has a router that ends with it.
type unwatched struct {
	cluster *cluster.Cluster
	binDir  string
	renewed time.Time
	token   []byte // of that moment
}

// renew makes the shards record for another feedRetain. It fails if they have not recorded all
// changes since the last call.
func (u *unwatched) renew(ctx context.Context) error {
	u.renewed = time.Now()
	return u.cluster.WithRouter(ctx, u.binDir, func(r cluster.Router) error {
		conn, err := dial.GRPC(r.GRPC, grpc.WithTransportCredentials(insecure.NewCredentials()))
		if err != nil {
			return err
		}
		defer conn.Close()
		kv := kvpb.NewKVClient(conn)
		if _, err := firstToken(ctx, kv, u.token); err != nil {
			return fmt.Errorf("the shards have not recorded all changes; give a shorter --turn: %w", err)
		}
		u.token, err = firstToken(ctx, kv, nil)
		return err
	})
}

// firstToken starts a watch, and ends it at its first message.
func firstToken(ctx context.Context, kv kvpb.KVClient, resume []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, watchTimeout)
	defer cancel()
	stream, err := kv.Watch(ctx, &kvpb.WatchRequest{Prefix: []byte(watchedPrefix), ResumeToken: resume})
	if err != nil {
		return nil, err
	}
	first, err := stream.Recv()
	return first.GetResumeToken(), err
}
