package target

import (
	"context"
	"errors"
	"fmt"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/miruvor/miruvor/router/client"
)

// Watcher is a KV client that can also watch keys for changes.
type Watcher interface {
	KV
	// Watch follows the changes of a key or a prefix, until ctx ends or the watch fails. It calls ready() as soon as
	// the watch is established. After that, it calls put() with each new value.
	Watch(ctx context.Context, key []byte, isPrefix bool, ready func(), put func(value []byte)) error
}

func (s stream) Watch(ctx context.Context, key []byte, isPrefix bool, ready func(), put func([]byte)) error {
	w := client.Watch{Key: key}
	if isPrefix {
		w = client.Watch{Prefix: key}
	}
	for event, err := range s.client.Watch(ctx, w) {
		switch {
		case err != nil:
			return err
		case event.Kind == client.EventReady:
			ready()
		case event.ValueOmitted:
			return fmt.Errorf("the watch is so far behind that %s was written again before its value was read: lower the rate", event.Key)
		case event.Kind == client.EventPut:
			put(event.Value)
		}
	}
	return ctx.Err()
}

// Watch implements Watcher. All watches of one client share a gRPC stream, as is usual with etcd's client.
func (e etcd) Watch(ctx context.Context, key []byte, isPrefix bool, ready func(), put func([]byte)) error {
	options := []clientv3.OpOption{clientv3.WithCreatedNotify()}
	if isPrefix {
		options = append(options, clientv3.WithPrefix())
	}
	for answer := range e.client.Watch(ctx, string(key), options...) {
		if err := answer.Err(); err != nil {
			return err
		}
		if answer.Created {
			ready()
		}
		for _, event := range answer.Events {
			put(event.Kv.Value)
		}
	}
	return errors.Join(errors.New("the watch was closed"), ctx.Err())
}
