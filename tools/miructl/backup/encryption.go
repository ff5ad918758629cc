package backup

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"filippo.io/age"
)

// Each file of data, settings or users is encrypted separately, with the library filippo.io/age. Manifests are not
// encrypted. They hold only names, counts, times and the checksums of the encrypted files. So a backup process needs
// no secret key to continue an existing backup, verify its checksums or prune it.

// ErrEncrypted says that a backup is encrypted, and that none of the given secret keys can decrypt it.
var ErrEncrypted = errors.New("the backup is encrypted")

// Recipients are the public keys for which a backup is encrypted. A backup without recipients is not encrypted.
type Recipients []age.Recipient

// Identities are the secret keys that are tried to decrypt a backup.
type Identities []age.Identity

// fingerprint returns a short hash that identifies this set of public keys. It is empty if there are none.
func (r Recipients) fingerprint() string {
	if len(r) == 0 {
		return ""
	}
	names := make([]string, len(r))
	for i, recipient := range r {
		names[i] = fmt.Sprint(recipient)
	}
	slices.Sort(names)
	return sumOf([]byte(strings.Join(slices.Compact(names), " ")))[:16]
}

// KeyIDs returns a short hash of each public key.
func (r Recipients) KeyIDs() (ids []string) {
	for _, recipient := range r {
		ids = append(ids, Recipients{recipient}.fingerprint())
	}
	return ids
}

// Recipients returns the public keys of the identities.
func (ids Identities) Recipients() (r Recipients) {
	for _, id := range ids {
		switch id := id.(type) {
		case *age.X25519Identity:
			r = append(r, id.Recipient())
		case *age.HybridIdentity:
			r = append(r, id.Recipient())
		}
	}
	return r
}

// writer returns a writer that encrypts its input and writes it to another writer. Its Close completes the encryption,
// and does not close the other writer.
func (r Recipients) writer(to io.Writer) (io.WriteCloser, error) {
	if len(r) == 0 {
		return plainWriter{to}, nil
	}
	return age.Encrypt(to, r...)
}

// plainWriter passes its input on unencrypted.
type plainWriter struct{ io.Writer }

func (plainWriter) Close() error { return nil }

func (r Recipients) encrypt(text []byte) ([]byte, error) {
	var encrypted bytes.Buffer
	w, err := r.writer(&encrypted)
	if err != nil {
		return nil, err
	}
	if _, err := w.Write(text); err != nil {
		return nil, err
	}
	err = w.Close()
	return encrypted.Bytes(), err
}

var errNoIdentity = fmt.Errorf("%w: name the file with its secret key in --identity", ErrEncrypted)

func (ids Identities) reader(encrypted io.Reader) (io.Reader, error) {
	if len(ids) == 0 {
		return nil, errNoIdentity
	}
	r, err := age.Decrypt(encrypted, ids...)
	if _, wrong := errors.AsType[*age.NoIdentityMatchError](err); wrong {
		return nil, fmt.Errorf("%w for other keys than those in --identity", ErrEncrypted)
	}
	return r, err
}

func (ids Identities) decrypt(encrypted []byte) ([]byte, error) {
	r, err := ids.reader(bytes.NewReader(encrypted))
	if err != nil {
		return nil, err
	}
	return io.ReadAll(r)
}

// isSecret reports whether the named metadata file must be encrypted in an encrypted backup. Files that only describe
// the backup itself stay readable.
func isSecret(attachment string) bool {
	return attachment != CutAttachment && attachment != StringsAttachment && attachment != LacksAttachment
}

// mapSecrets returns a copy of the attachments. It passes each confidential file through the callback, which encrypts
// or decrypts it.
func (a Attachments) mapSecrets(convert func([]byte) ([]byte, error)) (converted Attachments, err error) {
	converted = Attachments{}
	for name, text := range a {
		if isSecret(name) {
			if text, err = convert(text); err != nil {
				return nil, fmt.Errorf("the %s: %w", name, err)
			}
		}
		converted[name] = text
	}
	return converted, nil
}
