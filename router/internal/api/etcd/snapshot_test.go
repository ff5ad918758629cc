package etcd_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	bolt "go.etcd.io/bbolt"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/server/v3/lease/leasepb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest"
	"github.com/miruvor/miruvor/shard/etcdfile"
)

// download is a snapshot that is being received on a connection of its own, which buffers little.
type download struct {
	*port
	stream pb.Maintenance_SnapshotClient
	file   []byte
	last   *pb.SnapshotResponse
}

func (p *port) download(as context.Context) *download {
	conn := p.dial(tlsconfig.Files{}, grpc.WithStaticStreamWindowSize(64<<10))
	stream, err := pb.NewMaintenanceClient(conn).Snapshot(as, &pb.SnapshotRequest{})
	p.must(err)
	return &download{port: p, stream: stream}
}

func (d *download) next() error {
	response, err := d.stream.Recv()
	if err == nil {
		if d.last.GetRemainingBytes() > 0 && d.last.RemainingBytes-response.RemainingBytes != uint64(len(response.Blob)) {
			d.t.Errorf("%d bytes of %d leave %d", len(response.Blob), d.last.RemainingBytes, response.RemainingBytes)
		}
		d.file, d.last = append(d.file, response.Blob...), response
	}
	return err
}

func (d *download) finish() error {
	for {
		if err := d.next(); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
	}
}

// contents describes the keys and leases of the finished file.
func (d *download) contents() (lines []string) {
	pages, path := d.file[:len(d.file)-sha256.Size], filepath.Join(d.t.TempDir(), "db")
	if sum := sha256.Sum256(pages); !bytes.Equal(d.last.Blob, sum[:]) {
		d.t.Fatal("the last response is not the checksum")
	}
	d.must(os.WriteFile(path, pages, 0o600))
	db, err := bolt.Open(path, 0o600, &bolt.Options{ReadOnly: true})
	d.must(err)
	defer db.Close()
	d.must(db.View(func(tx *bolt.Tx) error {
		var kv mvccpb.KeyValue
		var lease leasepb.Lease
		return errors.Join(tx.Bucket([]byte(etcdfile.KeyBucket)).ForEach(func(_, value []byte) error {
			err := proto.Unmarshal(value, &kv)
			lines = append(lines, fmt.Sprintf("%q of %d bytes at %d with lease %d", kv.Key, len(kv.Value), kv.ModRevision, kv.Lease))
			return err
		}), tx.Bucket([]byte(etcdfile.LeaseBucket)).ForEach(func(_, value []byte) error {
			err := proto.Unmarshal(value, &lease)
			lines = append(lines, fmt.Sprintf("lease %d of %d s", lease.ID, lease.TTL))
			return err
		}))
	}))
	return lines
}

func (n *neighbours) storeMegabytes(as context.Context, count int) {
	for i := range count {
		n.must(n.store(as, fmt.Sprint(i), 1<<20))
	}
}

func TestASnapshotHasOneMomentWhileItsHistoryIsTrimmed(t *testing.T) {
	withNeighbours(t, router.Config{}, nil, func(n *neighbours) {
		leases, ok := pb.NewLeaseClient(n.conn), func(_ any, err error) { t.Helper(); n.must(err) }
		n.must(n.store(n.wiki, "secret", 1))
		n.storeMegabytes(n.shop, 6)
		ok(leases.LeaseGrant(n.shop, &pb.LeaseGrantRequest{ID: 7, TTL: 3600}))
		ok(n.kv.Put(n.shop, &pb.PutRequest{Key: []byte("1"), Lease: 7}))
		ok(n.kv.DeleteRange(n.shop, &pb.DeleteRangeRequest{Key: []byte("2")}))
		d := n.download(n.shop)
		n.must(d.next())

		ok(leases.LeaseRevoke(n.shop, &pb.LeaseRevokeRequest{ID: 7}))
		ok(n.kv.DeleteRange(n.shop, &pb.DeleteRangeRequest{Key: []byte("0"), RangeEnd: []byte("9")}))
		n.must(n.store(n.shop, "late", 1))
		ok(n.kv.Compact(n.shop, &pb.CompactionRequest{Revision: 12}))
		n.Advance(5 * time.Minute)
		n.must(n.store(n.shop, "later", 1))
		var writes, releases atomic.Int64
		n.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
			if r.GetCutStep().GetStep() == kvpb.CutStep_CUT_STEP_RELEASE {
				releases.Add(1)
			} else if r.Session != nil {
				writes.Add(1)
			}
			return nil, false
		})

		n.must(d.finish())
		want := []string{
			`"0" of 1048576 bytes at 2 with lease 0`, `"3" of 1048576 bytes at 5 with lease 0`, `"4" of 1048576 bytes at 6 with lease 0`,
			`"5" of 1048576 bytes at 7 with lease 0`, `"1" of 0 bytes at 8 with lease 7`, `"" of 0 bytes at 0 with lease 0`, "lease 7 of 3600 s",
		}
		if got := d.contents(); !slices.Equal(got, want) || d.last.Header.Revision != 9 {
			t.Errorf("the snapshot of revision %d has %q, want %q", d.last.Header.Revision, got, want)
		}
		if writes.Load() != 0 || releases.Load() != 1 {
			t.Errorf("it has made %d writes and %d releases", writes.Load(), releases.Load())
		}
		n.wantAudited(`"user":"shop"`, `"action":"snapshot"`, fmt.Sprintf("the etcd shop at revision 9: %d bytes", len(d.file)))
	})
}

func TestASnapshotNeedsTheRightToReadAllKeysUntilItsEnd(t *testing.T) {
	withNeighbours(t, router.Config{}, nil, func(n *neighbours) {
		n.storeMegabytes(n.shop, 3)
		ticket := n.ticket("clerk")
		clerk := n.with(ticket)
		n.wantError(rpctypes.ErrGRPCPermissionDenied)(nil, n.download(clerk).next())

		n.editUser("clerk", func(u *pdpb.User) { u.Grants = []*pdpb.Grant{{Read: true}} })
		n.must(n.download(clerk).finish())
		code, page := n.http(http.MethodPost, "/v3/maintenance/snapshot", "{}", "Authorization", ticket)
		if code != http.StatusOK || len(page) < 4<<20 || strings.Contains(page, `"error"`) {
			t.Errorf("JSON gets %d %.200s", code, page)
		}

		d := n.download(clerk)
		n.must(d.next())
		n.editUser("clerk", func(u *pdpb.User) { u.Grants[0].Prefix = []byte("a/") })
		n.wantError(rpctypes.ErrGRPCPermissionDenied)(nil, d.finish())
	})
}

func TestAStalledSnapshotHoldsUpOnlyItsTenantAndOnlyForTwoMinutes(t *testing.T) {
	withNeighbours(t, router.Config{}, nil, func(n *neighbours) {
		n.storeMegabytes(n.shop, 3)
		stalled, began := n.download(n.shop), time.Now()
		n.must(stalled.next())
		second := n.download(n.shop)
		n.must(n.download(n.wiki).finish())
		if waited := time.Since(began); waited > time.Second {
			t.Errorf("the other tenant has waited %v", waited)
		}
		n.must(second.finish())
		if waited := time.Since(began); waited < 2*time.Minute || waited > 3*time.Minute {
			t.Errorf("the tenant's next snapshot has waited %v", waited)
		}
		n.wantStatus(stalled.finish(), codes.Unavailable, "")
	})
}

func TestARateQuotaSlowsASnapshotDown(t *testing.T) {
	withNeighbours(t, router.Config{}, nil, func(n *neighbours) {
		n.storeMegabytes(n.shop, 6)
		n.edit(func(p *pdpb.AccessPolicy) { p.Namespaces[1].Quota = &pdpb.Quota{BytesPerSecond: 1 << 20} })
		began := time.Now()
		n.must(n.download(n.shop).finish())
		n.must(n.store(n.shop, "k", 1))
		if took := time.Since(began); took < 4*time.Second || took > 8*time.Second {
			t.Errorf("6 MiB have taken %v", took)
		}
	})
}

func TestALostSnapshotOfTheShardEndsTheFileWithoutAChecksum(t *testing.T) {
	withNeighbours(t, router.Config{}, nil, func(n *neighbours) {
		n.storeMegabytes(n.shop, 4)
		d := n.download(n.shop)
		n.must(d.next())
		n.Play(func(_ ident.StoreID, r *kvpb.Request, _ func() *kvpb.Response) (*kvpb.Response, bool) {
			return routertest.Refuse(kvpb.Detail(kvpb.Reason_REASON_CUT_LOST, "take another one")), r.GetPinPage() != nil
		})
		if err := d.finish(); !strings.Contains(fmt.Sprint(err), "take another one") || d.last.RemainingBytes == 0 {
			t.Errorf("the snapshot ends with %v and %d remaining bytes", err, d.last.RemainingBytes)
		}
		n.wantAudited(`"action":"snapshot"`, "take another one")
	})
}
