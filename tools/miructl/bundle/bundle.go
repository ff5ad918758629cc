package bundle

import (
	"bytes"
	"compress/gzip"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
)

const (
	// newestFormat is the version in which cluster.json and the machines' bundles are written. The readers accept every version
	// from firstFormat on, because the older ones only lack fields.
	newestFormat = 3
	firstFormat  = 1
	// maxBundleBytes bounds the size of a machine's bundle after decompression. The limit is generous, because the CA
	// certificates for S3 can take 300 KiB.
	maxBundleBytes = 4 << 20
)

// Bundle holds the settings and secrets that one machine needs for its installation. The file is JSON compressed with
// gzip. The checksum and the length in the gzip format reveal a damaged or incomplete copy.
type Bundle struct {
	Format    int       `json:"format"`
	Host      string    `json:"host"`
	Plan      Plan      `json:"plan"`
	Revisions Revisions `json:"revisions,omitempty"`
	// Retired is true if the machine is being removed from the cluster. The Bundle then has no secrets, and
	// installing it stops the machine's services.
	Retired bool `json:"retired,omitempty"`
	// Stage is the current step of a CA rotation. It is empty if no rotation is under way.
	Stage Stage `json:"stage,omitempty"`
	// MovedFrom is the machine's former host, while its move is unfinished.
	MovedFrom string   `json:"moved_from,omitempty"`
	Handover  Handover `json:"handover,omitzero"`

	CA            string  `json:"ca"`
	Node          KeyPair `json:"node"`
	AdminPassword string  `json:"admin_password"`

	// Backup is nil unless this machine runs the backup service. The service logs in with the certificate in the
	// field BackupClient, so a change of the administrator's password does not affect the service.
	Backup       *Backup `json:"backup,omitempty"`
	BackupClient KeyPair `json:"backup_client,omitzero"`
	// Recipient is the public key of the backup. It is set even for machines that do not run the backup service.
	Recipient string `json:"recipient,omitempty"`
}

// KeyPair is a certificate and its key, in PEM.
type KeyPair struct {
	Cert string `json:"cert"`
	Key  string `json:"key"`
}

// Read decompresses and parses a bundle file. It fails if the file is corrupt or invalid, or has the format of a
// newer release.
func Read(r io.Reader) (*Bundle, error) {
	unzipped, err := gzip.NewReader(r)
	if errors.Is(err, gzip.ErrHeader) {
		return nil, errNoBundle
	}
	var text []byte
	if err == nil {
		text, err = io.ReadAll(io.LimitReader(unzipped, maxBundleBytes))
	}
	if err != nil {
		return nil, fmt.Errorf("the bundle is incomplete or damaged (%w): copy it again", err)
	}
	var b Bundle
	err = json.Unmarshal(text, &b)
	switch {
	case b.Format > newestFormat:
		return nil, errors.New("a newer miructl wrote the bundle: install that release on this machine")
	case err != nil || b.Format < firstFormat:
		return nil, errNoBundle
	}
	if err := b.validate(); err != nil {
		return nil, fmt.Errorf("the bundle is invalid (%w): write it again with miructl cluster renew", err)
	}
	return &b, nil
}

var errNoBundle = errors.New("this is no bundle: give the file HOST.bundle that miructl cluster init wrote")

func (b *Bundle) validate() error {
	if b.Retired {
		return b.Plan.validate()
	}
	if _, ok := b.Plan.Machine(b.Host); !ok || b.Plan.ID == "" || b.AdminPassword == "" {
		return errors.New("it lacks its machine, the cluster's ID or the password")
	}
	_, err := b.Node.certificate()
	if b.Backup != nil {
		err = errors.Join(err, b.Backup.validate())
	}
	return errors.Join(err, b.Plan.validate(), b.Handover.validate())
}

func (b *Bundle) machine() Machine {
	m, _ := b.Plan.Machine(b.Host)
	return m
}

// services returns the systemd units that the machine runs in the given mode. In the mode Combined, the router has no
// unit of its own.
func (b *Bundle) services(mode Mode) []string {
	var units []string
	if b.machine().Driver != "" {
		units = append(units, driverUnit)
	}
	units = append(units, storeUnit)
	if mode != Combined {
		units = append(units, routerUnit)
	}
	if b.Backup != nil {
		units = append(units, backupUnit)
	}
	return units
}

func (b *Bundle) encode() ([]byte, error) {
	var file bytes.Buffer
	zipped := gzip.NewWriter(&file)
	_, err := zipped.Write(jsonOf(b))
	err = errors.Join(err, zipped.Close())
	return file.Bytes(), err
}

// jsonOf encodes a struct of this package as JSON. Encoding these structs cannot fail.
func jsonOf(v any) []byte {
	text, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		panic(err)
	}
	return append(text, '\n')
}

// certificate parses the certificate, and fails unless the key belongs to it.
func (k KeyPair) certificate() (*x509.Certificate, error) {
	pair, err := tls.X509KeyPair([]byte(k.Cert), []byte(k.Key))
	return pair.Leaf, err
}
