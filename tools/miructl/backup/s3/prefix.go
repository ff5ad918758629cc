package s3

import (
	"bytes"
	"context"
	"crypto/md5"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"io"
	"io/fs"
	"net"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/s3utils"

	"github.com/miruvor/miruvor/tools/miructl/backup"
)

// The first terabyte of a backup has small files, so that many uploads fit into memory. Later files are larger, because
// a manifest lists a limited number.
const (
	smallPartBytes = 16 << 20
	smallParts     = 1 << 16
	largePartBytes = 36 << 20
)

// queuedUploadBytes is the size from which an upload needs a ticket in its [lane].
const queuedUploadBytes = 1 << 20

// Prefix is a backup.Location that consists of the objects under one prefix of a bucket.
type Prefix struct {
	*connection
	prefix string
}

// connection holds the S3 client and its settings. A Prefix shares it with the locations that Prefix.Sub returns.
type connection struct {
	// client is the S3 client. followRegion replaces it at most once, when the server reveals the bucket's region.
	client    atomic.Pointer[minio.Core]
	options   minio.Options
	dualStack bool
	// regionUnknown is true if the user has given no region. It is cleared once an error response of the server names
	// the bucket's region.
	regionUnknown atomic.Bool

	endpoint *url.URL
	bucket   string
	// fixedKeys says that the credentials cannot be fetched again.
	fixedKeys bool
	// keysWorked is set once a request has succeeded.
	keysWorked atomic.Bool
	patience   patience
	// Small uploads, listings and removals use neither lane, so that they do not queue behind data files.
	uploads, downloads *lane
}

// Open returns the location s3://BUCKET/PREFIX. It finds the credentials, and does not contact S3.
func Open(location string, o Options) (*Prefix, error) {
	bucket, prefix, err := parseLocation(location)
	if err != nil {
		return nil, err
	}
	o, err = Resolve(location, o)
	if err != nil {
		return nil, err
	}
	endpoint, err := parseEndpoint(o.Endpoint)
	if err != nil {
		return nil, err
	}
	trust, err := tlsConfig(o.CA)
	if err != nil {
		return nil, err
	}
	secrets, fixed, err := findCredentials(o)
	if err != nil {
		return nil, err
	}
	if o.transport == nil {
		transport := newTransport(trust, o.Timeout)
		if o.Dial != nil {
			transport.DialContext = func(ctx context.Context, _, addr string) (net.Conn, error) { return o.Dial(ctx, addr) }
		}
		o.transport = transport
	}
	p := &Prefix{&connection{
		endpoint: endpoint, dualStack: o.dualStack || strings.Contains(endpoint.Host, ".dualstack."), bucket: bucket, fixedKeys: fixed,
		uploads: newLane(o.Timeout), downloads: newLane(o.Timeout),
	}, prefix}
	p.patience.fixed, p.patience.warn, p.patience.warnings.Interval = o.Patience, o.warnf, warnEvery
	p.options = minio.Options{
		Creds: secrets, Secure: endpoint.Scheme == "https", BucketLookup: o.bucketLookup(endpoint, bucket),
		Transport:  &answerFilter{next: watchedTransport{o.transport, newLane(o.Timeout)}, answered: &p.patience.answered},
		MaxRetries: 1, // Prefix.retry does the retries.
	}
	p.regionUnknown.Store(o.Region == "" && s3utils.GetRegionFromURL(*endpoint) == "")
	if err := p.useRegion(o.Region); err != nil {
		return nil, err
	}
	return p, nil
}

// useRegion creates a new client for the given region. If the region is empty, the client asks the server for the
// bucket's region.
func (p *Prefix) useRegion(region string) error {
	options := p.options
	options.Region = region
	client, err := minio.NewCore(p.endpoint.Host, &options)
	if err != nil {
		return err
	}
	client.SetS3EnableDualstack(p.dualStack)
	p.client.Store(client)
	return nil
}

func (p *Prefix) String() string { return strings.TrimSuffix(scheme+p.bucket+"/"+p.prefix, "/") }

// PartBytes stays small, because each file is held in memory for its upload.
func (p *Prefix) PartBytes(earlier int) int64 {
	if earlier < smallParts {
		return smallPartBytes
	}
	return largePartBytes
}

// Open starts to download an object. If the object is missing, the error matches fs.ErrNotExist.
func (p *Prefix) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	d := &download{ctx: ctx, from: p, name: name}
	if err := p.retry(ctx, p.downloads, "read", name, d.request); err != nil {
		return nil, err
	}
	return d, nil
}

// WriteFile uploads an object in one request.
func (p *Prefix) WriteFile(ctx context.Context, name string, data []byte) error {
	return p.put(ctx, name, net.Buffers{data})
}

// put sends two checksums, which the server verifies. The SHA-256 is part of the request's signature, and the MD5 is
// required by buckets with S3 Object Lock.
func (p *Prefix) put(ctx context.Context, name string, chunks net.Buffers) error {
	weak, strong, size := md5.New(), sha256.New(), int64(0)
	for _, chunk := range chunks {
		weak.Write(chunk)
		strong.Write(chunk)
		size += int64(len(chunk))
	}
	var in *lane
	if size >= queuedUploadBytes {
		in = p.uploads
	}
	request := func(ctx context.Context) error {
		body := slices.Clone(chunks) // Reading consumes the list.
		_, err := p.client.Load().PutObject(ctx, p.bucket, p.prefix+name, &body, size,
			base64.StdEncoding.EncodeToString(weak.Sum(nil)), hex.EncodeToString(strong.Sum(nil)), minio.PutObjectOptions{DisableContentSha256: true})
		return err
	}
	return p.retry(ctx, in, "write", name, func(ctx context.Context) error { return change(ctx, request) })
}

// Create begins a new object. Its content is buffered in memory, and uploaded by Commit.
func (p *Prefix) Create(name string) (backup.Writer, error) { return &upload{to: p, name: name}, nil }

// Remove deletes an object. A missing object is not an error.
func (p *Prefix) Remove(ctx context.Context, name string) error {
	request := func(ctx context.Context) error {
		return p.client.Load().RemoveObject(ctx, p.bucket, p.prefix+name, minio.RemoveObjectOptions{})
	}
	err := p.retry(ctx, nil, "remove", name, func(ctx context.Context) error { return p.checkAbsence(ctx, name, change(ctx, request)) })
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// Sub returns the location of a subdirectory, which in S3 is a longer key prefix.
func (p *Prefix) Sub(name string) backup.Location {
	return &Prefix{p.connection, p.prefix + name + "/"}
}

// upload is a backup.Writer that collects a file in memory, and sends it with one request at Commit.
type upload struct {
	to   *Prefix
	name string
	// chunks has a copy of each write. One growing buffer would take up to twice the memory.
	chunks net.Buffers
}

func (u *upload) Write(b []byte) (int, error) {
	u.chunks = append(u.chunks, bytes.Clone(b))
	return len(b), nil
}

func (u *upload) Commit(ctx context.Context) error { return u.to.put(ctx, u.name, u.chunks) }

func (u *upload) Abandon() {}
