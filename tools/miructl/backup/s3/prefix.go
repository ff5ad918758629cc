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
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/s3utils"

	"github.com/miruvor/miruvor/tools/miructl/backup"
)

// partBytes is the size at which a backup closes a data file and begins the next. Each file is buffered for its
// upload, which takes this much memory plus one compressed block of records.
const partBytes = 32 << 20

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
	patience time.Duration
	// answered is set once a request has succeeded. Before that, a failure more likely means a wrong endpoint than an
	// outage, so it is retried only briefly.
	answered atomic.Bool
}

// Open returns the location s3://BUCKET/PREFIX. It finds the credentials, and does not contact S3.
func Open(location string, o Options) (*Prefix, error) {
	bucket, prefix, err := parseLocation(location)
	if err != nil {
		return nil, err
	}
	profile, err := readProfile()
	if err != nil {
		return nil, err
	}
	o = o.withDefaults(profile)
	endpoint, err := parseEndpoint(o.Endpoint)
	if err != nil {
		return nil, err
	}
	trust, err := tlsConfig(o.CA)
	if err != nil {
		return nil, err
	}
	secrets, err := findCredentials(o.InstanceRole, profile)
	if err != nil {
		return nil, err
	}
	if o.transport == nil {
		o.transport = newTransport(trust, o.Timeout)
	}
	p := &Prefix{&connection{endpoint: endpoint, dualStack: wantsDualStack(endpoint, profile), bucket: bucket, patience: o.Patience}, prefix}
	p.options = minio.Options{Creds: secrets, Secure: endpoint.Scheme == "https", Transport: o.transport, MaxRetries: 1} // Prefix.retry does the retries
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

// PartBytes does not grow, because each file is held in memory.
func (p *Prefix) PartBytes(int) int64 { return partBytes }

// Open starts to download an object. If the object is missing, the error matches fs.ErrNotExist.
func (p *Prefix) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	d := &download{ctx: ctx, from: p, name: name}
	if err := p.retry(ctx, "read", name, d.request); err != nil {
		return nil, err
	}
	return d, nil
}

// WriteFile uploads an object in one request. It sends two checksums, which the server verifies. The SHA-256 is part
// of the request's signature, and the MD5 is required by buckets with S3 Object Lock.
func (p *Prefix) WriteFile(ctx context.Context, name string, data []byte) error {
	weak, strong := md5.Sum(data), sha256.Sum256(data)
	return p.retry(ctx, "write", name, func() error {
		_, err := p.client.Load().PutObject(ctx, p.bucket, p.prefix+name, bytes.NewReader(data), int64(len(data)),
			base64.StdEncoding.EncodeToString(weak[:]), hex.EncodeToString(strong[:]), minio.PutObjectOptions{DisableContentSha256: true})
		return err
	})
}

// Create begins a new object. Its content is buffered in memory, and uploaded by Commit.
func (p *Prefix) Create(name string) (backup.Writer, error) { return &upload{to: p, name: name}, nil }

// Remove deletes an object. A missing object is not an error.
func (p *Prefix) Remove(ctx context.Context, name string) error {
	err := p.retry(ctx, "remove", name, func() error {
		return p.client.Load().RemoveObject(ctx, p.bucket, p.prefix+name, minio.RemoveObjectOptions{})
	})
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
	bytes.Buffer
	to   *Prefix
	name string
}

func (u *upload) Commit(ctx context.Context) error { return u.to.WriteFile(ctx, u.name, u.Bytes()) }

func (u *upload) Abandon() {}
