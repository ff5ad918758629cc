package s3

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"

	"github.com/minio/minio-go/v7"
)

// pageNames is the highest number of names that S3 returns for one request.
const pageNames = 1000

// List returns the sizes of the objects under the prefix, by name. It includes only the names that the callback
// accepts.
func (p *Prefix) List(ctx context.Context, match func(string) bool) (map[string]int64, error) {
	sizes := map[string]int64{}
	for l := (listing{of: p}); !l.ended; {
		page, err := l.next(ctx)
		if err != nil {
			return nil, err
		}
		for name, size := range page {
			if match(name) {
				sizes[name] = size
			}
		}
	}
	return sizes, nil
}

// NamesAfter returns one page of the object names that sort after the given name, and reports whether more follow. If
// the server does not sort its listings, NamesAfter returns all such names at once.
func (p *Prefix) NamesAfter(ctx context.Context, after string) (names []string, more bool, err error) {
	l := listing{of: p}
	if after != "" {
		l.after = p.prefix + after
	}
	// One request may not be enough: in a bucket with versioning, deleted objects can make a page short.
	for !l.ended && (len(names) < pageNames || l.unsorted) {
		page, err := l.next(ctx)
		if err != nil {
			return nil, false, err
		}
		for name := range page {
			if name > after {
				names = append(names, name)
			}
		}
	}
	return names, !l.ended, nil
}

// listing lists the objects under an S3 prefix, one page at a time. After a failure, only the failed page is
// requested again.
type listing struct {
	of *Prefix
	// Only object keys greater than the field "after" are listed. The field "token" holds the server's continuation
	// token for the next page.
	after, token string
	// ended is set once the last page was read. "unsorted" is set if some page was not in key order.
	ended, unsorted bool
}

// next reads the next page, and returns the size of each of its entries by name.
func (l *listing) next(ctx context.Context) (map[string]int64, error) {
	var page minio.ListBucketV2Result
	err := l.of.retry(ctx, nil, "list", "", func(ctx context.Context) (err error) {
		page, err = l.of.requestPage(ctx, l.of.prefix, l.after, l.token)
		return err
	})
	if err != nil {
		return nil, err
	}
	if page.IsTruncated && page.NextContinuationToken == l.token {
		return nil, errors.New("the S3 server does not continue a listing: it must support ListObjectsV2")
	}
	l.token, l.ended = page.NextContinuationToken, !page.IsTruncated
	l.unsorted = l.unsorted || !slices.IsSortedFunc(page.Contents, func(a, b minio.ObjectInfo) int { return strings.Compare(a.Key, b.Key) })
	sizes := map[string]int64{}
	for _, object := range page.Contents {
		sizes[strings.TrimPrefix(object.Key, l.of.prefix)] = object.Size
	}
	for _, directory := range page.CommonPrefixes {
		sizes[strings.TrimPrefix(directory.Prefix, l.of.prefix)] = 0
	}
	return sizes, nil
}

// checkAbsence turns a [foreignAnswer] with the status 404 into NoSuchKey if a listing shows that the object is absent. It
// returns other errors unchanged. Some proxies replace each 404 of S3 with a page of their own, so waiting would not help.
func (p *Prefix) checkAbsence(ctx context.Context, name string, err error) error {
	if foreign, _ := errors.AsType[foreignAnswer](err); foreign.status != http.StatusNotFound {
		return err
	}
	key := p.prefix + name
	page, failure := p.requestPage(ctx, key, "", "")
	if failure != nil || page.IsTruncated || slices.ContainsFunc(page.Contents, func(object minio.ObjectInfo) bool { return object.Key == key }) {
		return err
	}
	return minio.ErrorResponse{StatusCode: http.StatusNotFound, Code: minio.NoSuchKey}
}

// requestPage requests one page of object names from S3. ListObjectsV2 takes no context, so it runs in a separate
// goroutine. If ctx ends, requestPage returns at once, and leaves that goroutine to finish or time out.
func (p *Prefix) requestPage(ctx context.Context, prefix, after, token string) (minio.ListBucketV2Result, error) {
	var page minio.ListBucketV2Result
	done := make(chan error, 1)
	go func() {
		var err error
		page, err = p.client.Load().ListObjectsV2(p.bucket, prefix, after, token, "/", pageNames)
		done <- err
	}()
	select {
	case err := <-done:
		return page, err
	case <-ctx.Done():
		return minio.ListBucketV2Result{}, ctx.Err()
	}
}
