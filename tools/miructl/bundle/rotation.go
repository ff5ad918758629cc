package bundle

import (
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/security/authority"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
)

// Stage is one step of a CA rotation. All machines must complete a stage before any machine begins the next stage.
type Stage string

// These are the stages of a CA rotation, in their order.
const (
	// TrustBoth makes the machines trust both the new CA and the former CA. The machines keep their existing
	// certificates in this stage, so the rotation does not need the former CA's private key.
	TrustBoth Stage = "trust-both"
	// UseNew replaces the machines' certificates with certificates of the new CA.
	UseNew Stage = "use-new"
	// DropOld makes the machines stop trusting the former CAs.
	DropOld Stage = "drop-old"
)

// Rotation is the state of a rotation of the CA. It is the zero value if no rotation is under way.
type Rotation struct {
	Stage Stage `json:"stage"`
	// Former holds the certificates of the CAs that are being replaced. It is the content of ca.pem before the
	// rotation.
	Former string `json:"former"`
}

func (r Rotation) former() []*x509.Certificate { return tlsconfig.Certificates([]byte(r.Former)) }

// FormerNames returns the subject names of the CAs that the rotation replaces.
func (r Rotation) FormerNames() []string {
	return each(r.former(), func(ca *x509.Certificate) string { return ca.Subject.String() })
}

// RotateCA begins to replace the cluster's CA, and rewrites the machines' bundles. If a rotation is already under way,
// it begins no second one. The new CA comes from the given directory, or is created if "from" is empty.
func (d Dir) RotateCA(from authority.Dir) (Result, error) {
	return d.update(func(s *State) error { return d.rotate(s, from) })
}

// rotate begins a CA rotation. It first records in cluster.json that a rotation is under way, and then adds the new
// CA to d. In the opposite order, an interruption could leave the new CA unrecorded, and the next run would add a
// second one.
func (d Dir) rotate(s *State, from authority.Dir) error {
	if s.Rotation.Stage == "" {
		former, err := tlsconfig.ReadPEM(d.CA())
		if err != nil {
			return err
		}
		s.Rotation = Rotation{Stage: TrustBoth, Former: string(former)}
	}
	ca := authority.Dir(d)
	added := d.HasNewCA(s.Rotation)
	if from != "" {
		signer, _ := ca.Signer() // nil if the former CA's key is missing
		switch given, err := from.Signer(); {
		case err != nil:
			return InputError{err}
		case added && !given.Equal(signer):
			return badInput("a rotation to another CA is under way: first finish it, without --from")
		case slices.ContainsFunc(s.Rotation.former(), given.Equal) || given.NotAfter.Before(time.Now()):
			return badInput("the CA in %s has expired, or is in %s already: give a new one", from, d.CA())
		}
	}
	if added {
		return nil
	}
	if err := d.save(s); err != nil {
		return err
	}
	if from != "" {
		return ca.RotateTo(from)
	}
	return ca.Rotate(authority.Days(authorityDays))
}

// HasNewCA reports whether the rotation's new CA exists. The CA may be missing if the rotation was interrupted at its
// very beginning.
func (d Dir) HasNewCA(r Rotation) bool {
	signer, err := authority.Dir(d).Signer()
	return r.Stage != TrustBoth || (err == nil && !slices.ContainsFunc(r.former(), signer.Equal))
}

// CompleteStage moves the CA rotation to its next stage, and rewrites the machines' bundles. Call it once all machines
// have completed the given stage.
func (d Dir) CompleteStage(completed Stage) (Result, error) {
	return d.update(func(s *State) error {
		if s.Rotation.Stage != completed {
			return fmt.Errorf("another miructl is rotating the CA in %s: wait until it has ended", d)
		}
		switch completed {
		case TrustBoth:
			s.Rotation.Stage = UseNew
		case UseNew:
			s.Rotation.Stage = DropOld
			return authority.Dir(d).DropOld()
		case DropOld:
			s.Rotation = Rotation{}
		}
		return nil
	})
}

// Check returns an error unless a server has completed the current stage of the CA rotation. It judges by the
// server's TLS handshake. "ca" is the certificate of the new CA.
func (r Rotation) Check(h Handshake, ca *x509.Certificate) error {
	trusted, former, name := h.subjects(), subjectsOf(r.former()), []string{string(ca.RawSubject)}
	count := func(subjects, among []string) int { return len(subjects) - len(without(subjects, among)) }
	switch {
	case r.Stage == TrustBoth && count(trusted, name) <= count(former, name):
		return errors.New("does not trust the new CA yet")
	case r.Stage != TrustBoth && h.Cert.CheckSignatureFrom(ca) != nil:
		return errors.New("has no certificate of the new CA yet")
	case r.Stage == DropOld && count(trusted, union(former, name)) > 1:
		return errors.New("still trusts the former CA")
	}
	return nil
}
