package importer

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// sortedKeys answers ranges as etcd does. The keys under "b/" have large values.
type sortedKeys []string

var largeValue = make([]byte, 256<<10)

func (all sortedKeys) get(p *etcdPages) (page *clientv3.GetResponse, size int) {
	from, _ := slices.BinarySearch(all, p.start)
	to, _ := slices.BinarySearch(all, p.end)
	if p.end == "\x00" {
		to = len(all)
	}
	page = &clientv3.GetResponse{Count: int64(to - from), More: int64(to-from) > p.limit}
	for _, key := range all[from:min(to, from+int(p.limit))] {
		kv := &mvccpb.KeyValue{Key: []byte(key)}
		if strings.HasPrefix(key, "b/") {
			kv.Value = largeValue
		}
		page.Kvs = append(page.Kvs, kv)
		size += len(kv.Value)
	}
	return page, size
}

func mixedKeys() (all sortedKeys) {
	for format, n := range map[string]int{"a/%d": 200_000, "b/%d": 3000, "c\xff%c": 600, "\xff\xff%d": 600} {
		for i := range n {
			all = append(all, fmt.Sprintf(format, i))
		}
	}
	slices.Sort(all)
	return all
}

func TestEtcdPagesHaveEachKeyOnceAndStaySmall(t *testing.T) {
	all := mixedKeys()
	for _, prefix := range []string{"", "a/1", "b/", "c", "\xff", "none"} {
		var got []string
		var counted int64
		for p := newEtcdPages(max(prefix, "\x00"), prefix); !p.done; {
			page, size := all.get(p)
			if size > 64<<20 {
				t.Fatalf("prefix %q: the page at %q has %d MiB", prefix, p.start, size>>20)
			}
			for _, kv := range page.Kvs {
				got = append(got, string(kv.Key))
			}
			counted += page.Count
			p.advance(page)
		}
		want := slices.DeleteFunc(slices.Clone(all), func(key string) bool { return !strings.HasPrefix(key, prefix) })
		if !slices.Equal(got, want) {
			t.Errorf("prefix %q: got %d keys, want %d", prefix, len(got), len(want))
		}
		if each := counted / int64(len(all)); each > 100 { // 400 if every range ended with the last key
			t.Errorf("prefix %q: etcd has counted each key %d times", prefix, each)
		}
	}
}

func TestAnEtcdPageThatMayBeTooLargeIsAskedForWithFewerKeys(t *testing.T) {
	all := mixedKeys()
	for _, failure := range []error{context.DeadlineExceeded, status.Error(codes.ResourceExhausted, "too large")} {
		read, failed := 0, 0
		p := newEtcdPages("\x00", "")
		for !p.done {
			page, size := all.get(p)
			if size <= 2<<20 {
				read += len(page.Kvs)
				p.advance(page)
				continue
			}
			failed++
			if !p.shrinkAfter(failure) {
				t.Fatalf("gave up after %v at %d keys", failure, p.limit)
			}
		}
		if read != len(all) || failed > 3 {
			t.Errorf("%v: read %d of %d keys, with %d failures", failure, read, len(all), failed)
		}
		if p.shrinkAfter(rpctypes.ErrCompacted) {
			t.Error("it retries after a compaction")
		}
		p.limit = 1
		if p.shrinkAfter(failure) {
			t.Error("it retries a page of one key")
		}
	}
}
