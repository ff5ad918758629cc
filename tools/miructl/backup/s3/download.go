package s3

import (
	"context"
	"io"

	"github.com/minio/minio-go/v7"
)

// download reads one object. If the connection breaks, it requests the rest from its current position, so that a
// broken connection is not mistaken for a truncated file.
type download struct {
	ctx  context.Context
	from *Prefix
	name string

	// body is the body of the current response. It is nil after a failure, until the next request.
	body io.ReadCloser
	// position is the number of bytes read so far. "size" is the size of the whole object.
	position, size int64
}

// request asks S3 for the rest of the object, starting at d.position.
func (d *download) request() error {
	var options minio.GetObjectOptions
	if d.position > 0 {
		if err := options.SetRange(d.position, 0); err != nil {
			return err
		}
	}
	body, rest, _, err := d.from.client.Load().GetObject(d.ctx, d.from.bucket, d.from.prefix+d.name, options)
	if err != nil {
		return err
	}
	d.body = body
	if d.position == 0 {
		d.size = rest.Size
	}
	return nil
}

func (d *download) Read(into []byte) (n int, err error) {
	ended := d.position == d.size
	if !ended {
		err = d.from.retry(d.ctx, "read", d.name, func() (err error) {
			n, ended, err = d.readOnce(into)
			return err
		})
	}
	if ended && n == 0 {
		return 0, io.EOF
	}
	return n, err
}

// readOnce makes one attempt to read the object's next bytes. If no response from S3 is open, it sends a new request.
// It returns an error only if it has read no bytes.
func (d *download) readOnce(into []byte) (n int, ended bool, err error) {
	if d.body == nil {
		if err := d.request(); err != nil {
			return 0, false, err
		}
	}
	n, err = d.body.Read(into)
	d.position += int64(n)
	if err == nil || err == io.EOF {
		return n, err == io.EOF, nil
	}
	_ = d.Close() // Ignore an error from Close, because the read error matters more.
	if n > 0 {
		return n, false, nil
	}
	return 0, false, err
}

func (d *download) Close() error {
	body := d.body
	if body == nil {
		return nil
	}
	d.body = nil
	return body.Close()
}
