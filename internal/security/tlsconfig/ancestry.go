package tlsconfig

import (
	"bytes"
	"crypto/sha256"
	"crypto/x509"
	"encoding/binary"
	"slices"
)

// Ancestry describes the CAs on which a certificate depends. It ignores the current time, so it includes CAs that
// have expired.
type Ancestry struct {
	// Authority is the CA whose expiry will invalidate the certificate, or nil if that CA is unknown.
	//
	// It is the CA that expires soonest in the certificate's chain of issuers. If there are several chains, the
	// longest-lasting one counts. The chain includes the root CA even if this process trusts an intermediate CA,
	// because some clients may trust only the root.
	Authority *x509.Certificate
	// ChainIDs identify the certificate and its issuers. TrustedIDs identify the certificates in this process's CA
	// file. A peer accepts the certificate only if the peer's TrustedIDs include one of these ChainIDs.
	ChainIDs, TrustedIDs []uint64
}

// ancestryOf finds the CAs on which a certificate depends. The first argument holds the certificates of Files.Cert,
// the leaf first. The second holds the certificates of Files.CA.
func ancestryOf(presented, trusted []*x509.Certificate) (a Ancestry) {
	for _, ca := range trusted {
		a.TrustedIDs = append(a.TrustedIDs, idOf(ca.RawSubject, ca.SubjectKeyId))
	}
	for _, cert := range presented {
		a.ChainIDs = append(a.ChainIDs, idOf(cert.RawSubject, cert.SubjectKeyId), idOf(cert.RawIssuer, cert.AuthorityKeyId))
		// The line above derives the issuer's ID from cert.AuthorityKeyId, which may be empty. So look for the issuer
		// among the trusted CAs too, and add the ID of each match.
		for _, ca := range issuersOf(cert, trusted) {
			a.ChainIDs = append(a.ChainIDs, idOf(ca.RawSubject, ca.SubjectKeyId))
		}
	}
	a.ChainIDs = slices.Compact(slices.Sorted(slices.Values(a.ChainIDs)))
	for _, chain := range chainsOf(presented[0], slices.Concat(trusted, presented[1:])) {
		isTrusted := slices.ContainsFunc(chain, func(c *x509.Certificate) bool { return slices.ContainsFunc(trusted, c.Equal) })
		if len(chain) == 1 || (len(trusted) > 0 && !isTrusted) {
			continue
		}
		first := slices.MinFunc(chain[1:], func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) })
		if a.Authority == nil || first.NotAfter.After(a.Authority.NotAfter) {
			a.Authority = first
		}
	}
	return a
}

// chainsOf returns the certificate chains that can be built from the leaf and the given CAs. Each chain starts with
// the leaf, and ends where no further issuer is found.
func chainsOf(leaf *x509.Certificate, cas []*x509.Certificate) (chains [][]*x509.Certificate) {
	paths := [][]*x509.Certificate{{leaf}}
	for i := 0; i < len(paths); i++ {
		path := paths[i]
		issuers := slices.DeleteFunc(issuersOf(path[len(path)-1], cas), func(ca *x509.Certificate) bool {
			return slices.ContainsFunc(path, func(c *x509.Certificate) bool {
				return bytes.Equal(c.RawSubjectPublicKeyInfo, ca.RawSubjectPublicKeyInfo)
			})
		})
		if len(issuers) == 0 || len(paths) > maxAncestors {
			chains = append(chains, path)
			continue
		}
		for _, ca := range issuers {
			paths = append(paths, append(slices.Clone(path), ca))
		}
	}
	return chains
}

func issuersOf(cert *x509.Certificate, cas []*x509.Certificate) []*x509.Certificate {
	return slices.DeleteFunc(slices.Clone(cas), func(ca *x509.Certificate) bool {
		return !bytes.Equal(cert.RawIssuer, ca.RawSubject) || cert.CheckSignatureFrom(ca) != nil
	})
}

// idOf returns an ID for a CA, which stays the same if the CA is renewed with the same key. The ID is for diagnosis,
// not for authentication.
func idOf(name, keyID []byte) uint64 {
	sum := sha256.Sum256(slices.Concat(name, keyID))
	return binary.BigEndian.Uint64(sum[:])
}
