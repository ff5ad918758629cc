package importer

import (
	"context"
	"errors"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// firstPageKeys is how many keys the first request to etcd asks for, and maxPageKeys is the most that any request
// asks for.
//
// maxPageKeys is low because etcd builds each reply in memory, with no limit in bytes. Earlier replies do not predict
// the size of the next: tiny values may be followed by values of 1.5 MiB.
const firstPageKeys, maxPageKeys = 16, 256

// etcdPages chooses the key range and the number of keys for each request of a paged read from etcd.
//
// On every request, etcd counts all keys in the range, even those that it does not return. Always asking for the
// whole remaining range would therefore take quadratic time. So each request asks only for keys near the previous
// page, by using a prefix of that page's keys. When those keys run out, one request for the whole remaining range
// finds the next keys.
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

// advance takes etcd's latest response, and chooses the key range and the number of keys for the next request.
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
