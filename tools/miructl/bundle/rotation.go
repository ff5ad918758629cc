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

// The stages, in their order.
const (
	// TrustBoth adds the new CA. The machines keep their certificates, so the former CA's key is not needed.
	TrustBoth Stage = "trust-both"
	// UseNew replaces the machines' certificates with certificates of the new CA.
	UseNew Stage = "use-new"
	// DropOld removes the former CAs.
	DropOld Stage = "drop-old"
)

// Rotation is the state of a rotation of the CA. It is the zero value if no rotation is under way.
type Rotation struct {
	Stage Stage `json:"stage"`
	// Former is the content that ca.pem had before the rotation.
	Former string `json:"former"`
}

func (r Rotation) former() []*x509.Certificate { return tlsconfig.Certificates([]byte(r.Former)) }

// FormerNames names the authorities that the rotation removes.
func (r Rotation) FormerNames() []string {
	return each(r.former(), func(ca *x509.Certificate) string { return ca.Subject.String() })
}

// RotateCA begins a CA rotation unless one is under way, and writes the bundles of the current stage. If a directory
// is given, its signing CA becomes the new CA. Otherwise a new CA is created.
func (d Dir) RotateCA(from authority.Dir) (Result, error) {
	return d.update(func(s *State) error { return d.rotate(s, from) })
}

// rotate begins a rotation and adds the new CA to the directory. It saves the state first, so that a repeated
// command does not add a second CA.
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
	return r.Stage != TrustBoth || err == nil && !slices.ContainsFunc(r.former(), signer.Equal)
}

// CompleteStage records that all machines have completed a stage of the CA rotation, and writes the bundles of the
// next stage.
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

// Check returns an error unless a server's TLS handshake shows that the server has completed the rotation's current
// stage. The argument ca is the new CA.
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
