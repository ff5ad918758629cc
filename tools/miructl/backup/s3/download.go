package s3

import (
	"context"
	"errors"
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
func (d *download) request(ctx context.Context) error {
	var options minio.GetObjectOptions
	if d.position > 0 {
		if err := options.SetRange(d.position, 0); err != nil {
			return err
		}
	}
	body, rest, header, err := d.from.client.Load().GetObject(ctx, d.from.bucket, d.from.prefix+d.name, options)
	if err != nil {
		return d.from.checkAbsence(ctx, d.name, err)
	}
	if header.Get("Content-Range") == "" { // This is the whole object. A proxy may ignore the range.
		d.size = rest.Size
		if _, err := io.CopyN(io.Discard, body, d.position); err != nil {
			return errors.Join(err, body.Close())
		}
	}
	d.body = body
	return nil
}

func (d *download) Read(into []byte) (n int, err error) {
	ended := d.position == d.size
	if !ended && d.body != nil {
		n, ended, _ = d.readBody(into) // A failure closes the body, so a new request follows.
	}
	if !ended && n == 0 && d.body == nil {
		err = d.from.retry(d.ctx, d.from.downloads, "read", d.name, func(ctx context.Context) (err error) {
			if err := d.request(ctx); err != nil {
				return err
			}
			n, ended, err = d.readBody(into)
			return err
		})
	}
	if ended && n == 0 {
		return 0, io.EOF
	}
	return n, err
}

// readBody reads the next bytes of the open response. It returns an error only if it has read none.
func (d *download) readBody(into []byte) (n int, ended bool, err error) {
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
