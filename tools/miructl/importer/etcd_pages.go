package importer

import (
	"context"
	"errors"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// These are the number of keys in the first page, and the largest number in any page. etcd builds a page in memory,
// and has no limit on the bytes of a page. The sizes of earlier values are no guide, because tiny values may be
// followed by values of 1.5 MiB. So only maxPageKeys bounds the size of a reply.
const firstPageKeys, maxPageKeys = 16, 256

// etcdPages chooses the range and the limit of each request.
//
// For each page, etcd counts all keys in the requested range, so small pages over the whole range would take
// quadratic time. A request therefore covers only the keys that share a prefix with the keys of the previous page.
// Once all keys with that prefix are read, the next request covers the whole remaining range.
type etcdPages struct {
	start, end string
	limit      int64
	done       bool

	prefix   string
	maxLimit int64
}

func newEtcdPages(firstKey, prefix string) *etcdPages {
	return &etcdPages{start: firstKey, end: clientv3.GetPrefixRangeEnd(prefix), limit: firstPageKeys, prefix: prefix, maxLimit: maxPageKeys}
}

// advance sets the range and the limit of the request that follows a page.
func (p *etcdPages) advance(page *clientv3.GetResponse) {
	size := 0
	for _, kv := range page.Kvs {
		size += len(kv.Key) + len(kv.Value)
	}
	fitting := int64(len(page.Kvs)+1) * fetchBytes / int64(size+1)
	p.limit = max(1, min(2*p.limit, p.maxLimit, fitting))

	switch last := clientv3.GetPrefixRangeEnd(p.prefix); {
	case page.More:
		first, final := page.Kvs[0].Key, page.Kvs[len(page.Kvs)-1].Key
		p.start = string(final) + "\x00"
		near := max(len(p.prefix), sharedLength(first, final)-1)
		p.end = clientv3.GetPrefixRangeEnd(string(final[:near]))
	case p.end == last:
		p.done = true
	default:
		p.start, p.end = p.end, last
	}
}

func sharedLength(a, b []byte) (n int) {
	for n < min(len(a), len(b)) && a[n] == b[n] {
		n++
	}
	return n
}

// shrinkAfter permanently lowers the number of keys per page if the error suggests that a page was too large. It
// reports whether the number was lowered.
func (p *etcdPages) shrinkAfter(err error) bool {
	tooLarge := errors.Is(err, context.DeadlineExceeded) || status.Code(err) == codes.ResourceExhausted
	if !tooLarge || p.limit == 1 {
		return false
	}
	p.limit = max(1, p.limit/8)
	p.maxLimit = p.limit
	return true
}
