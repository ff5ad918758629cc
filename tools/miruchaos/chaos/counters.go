package chaos

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/net/dial"
	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/proto/loadpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/internal/launch"
	"github.com/miruvor/miruvor/tools/miruchaos/verdict"
)

// This file tests the namespaces' usage counters (R54). During its faults, every run writes to a namespace in one
// shard, and to a namespace that is spread over all shards. At the end, each namespace's counts of keys and bytes
// must match what a scan finds.

var countedNamespaces = []keyspace.Namespace{{Name: "counted"}, {Name: "counted-spread", Spread: true}}

const (
	// countedKeys is the number of keys in each Redis database of a namespace whose usage counters are tested. Each
	// such namespace uses two databases.
	// countedLastWrites is the number of extra writes to these namespaces after the last fault.
	countedKeys, countedLastWrites = 32, 20
	// countedElements is the length of the lists that the test writes. With elements of up to 400 bytes, such a list
	// is too large for one record, and is stored as a B+tree.
	//
	// elementBytes is the overhead per list element. It counts towards a namespace's size, in addition to the
	// element's length.
	countedElements, elementBytes = 100, 2
)

func (c *cluster) createNamespaces(ctx context.Context, namespaces ...keyspace.Namespace) error {
	pd := c.placement()
	defer pd.Close()
	c.namespaces = append(c.namespaces, namespaces...)
	return launch.Await(ctx, startTakes, func(ctx context.Context) error {
		_, err := pd.EditAccess(ctx, func(policy *pdpb.AccessPolicy) error {
			for _, n := range c.namespaces[len(policy.Namespaces):] {
				policy.Namespaces = append(policy.Namespaces, &pdpb.Namespace{Name: n.Name, Spread: n.Spread, Id: uint64(1 + len(policy.Namespaces))})
			}
			return nil
		})
		return err
	})
}

// besideCountedWrites wraps a fault with load for the test of the namespaces' usage counters. While the fault lasts,
// a client writes and deletes keys in countedNamespaces.
func besideCountedWrites(do fault) fault {
	return func(ctx context.Context, c *cluster, r *rand.Rand) (string, error) {
		writing, stop := context.WithCancel(ctx)
		own, ended := rand.New(rand.NewPCG(r.Uint64(), 0)), make(chan struct{})
		go func() {
			defer close(ended)
			for writing.Err() == nil {
				_ = c.writeCounted(writing, own) // the usage counters must be right even if the write fails
				sleepRandom(own, 0, 20)
			}
		}()
		said, err := do(ctx, c, r)
		stop()
		<-ended
		return said, err
	}
}

// writeCounted makes one random write, to test the namespaces' counters of keys and bytes. It writes a string or a
// list in one of countedNamespaces, or deletes keys there.
func (c *cluster) writeCounted(ctx context.Context, r *rand.Rand) (err error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	key := countedNamespaces[r.IntN(len(countedNamespaces))].Database(r.IntN(2)).Key(fmt.Append(nil, r.IntN(countedKeys)))
	value := func() []byte { return make([]byte, 100+r.IntN(300)) }
	switch r.IntN(8) {
	case 0:
		_, err = c.kv.Delete(ctx, key)
	case 1:
		_, err = c.kv.DeletePrefix(ctx, key, nil)
	case 2:
		list := client.Piece{Type: client.TypeList, Last: true}
		for range countedElements {
			list.Elements = append(list.Elements, client.Element{value()})
		}
		_, err = c.kv.Load(ctx, key, list)
	case 3:
		_, err = c.kv.Put(ctx, key, value(), client.TTL(300*time.Millisecond))
	case 4:
		_, err = c.kv.Put(ctx, key, value(), client.TTL(24*time.Hour))
	default:
		_, err = c.kv.Put(ctx, key, value())
	}
	return err
}

// checkCounters compares each namespace's usage counters with a scan. It retries for a while, because keys can
// expire between the scan and the read of the counters.
func (c *cluster) checkCounters(ctx context.Context, r *rand.Rand) error {
	for range countedLastWrites {
		if err := c.expect(ctx, "a namespace takes no write", func(ctx context.Context) error { return c.writeCounted(ctx, r) }); err != nil {
			return err
		}
	}
	conn, err := dial.GRPC(c.router.addr, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return err
	}
	defer conn.Close()
	total := 0
	for _, n := range c.namespaces {
		var scan *verdict.NamespaceScan
		if err := c.expect(ctx, "the counters differ from a scan", func(ctx context.Context) (err error) {
			if scan, err = c.scanNamespace(ctx, n); err != nil {
				return err
			}
			counters, err := loadpb.NewLoadClient(conn).CountNamespace(ctx, &loadpb.CountNamespaceRequest{Name: n.Name})
			if err != nil {
				return err
			}
			return scan.Check(counters)
		}); err != nil {
			return err
		}
		total += scan.Keys()
	}
	if total == 0 {
		return errors.New("no namespace has a key, so the counters were not tested")
	}
	fmt.Fprintf(c.config.Out, "the counters of %s equal a scan of their %s\n", plural.Of(len(c.namespaces), "namespace"), plural.Of(total, "key"))
	return nil
}

// scanNamespace counts the keys and bytes of a namespace. It can measure strings, and the lists that writeCounted
// writes. If it finds any other collection, it sets Unsized in the result, to show that the byte count is incomplete.
func (c *cluster) scanNamespace(ctx context.Context, n keyspace.Namespace) (*verdict.NamespaceScan, error) {
	scan := &verdict.NamespaceScan{Namespace: n}
	for record, err := range c.kv.Scan(ctx, client.Range{Prefix: n.Prefix(), WithTypes: true, Loose: true}) {
		bytes := len(record.Value)
		switch {
		case err != nil || record.Type == client.TypeString:
		case slices.Contains(countedNamespaces, n):
			bytes, err = c.listBytes(ctx, record.Key)
		default:
			scan.Unsized = true
		}
		if err != nil {
			return nil, err
		}
		scan.Add(record.Key, bytes, !record.Expiry.IsZero())
	}
	return scan, nil
}

func (c *cluster) listBytes(ctx context.Context, key []byte) (bytes int, _ error) {
	for piece, err := range c.kv.Dump(ctx, key, client.Source{}) {
		if err != nil {
			return 0, err
		}
		for _, element := range piece.Elements {
			bytes += elementBytes + len(element[0])
		}
	}
	return bytes, nil
}
