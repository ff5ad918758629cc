package access

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"strings"

	"github.com/miruvor/miruvor/proto/pdpb"
)

// Ticket returns what a client of etcd's API sends in place of the password or token with which it has logged in.
//
// A ticket is an HMAC of the stored credential, and the user's name. Nothing else is stored, so it works on every router,
// for as long as the credential does. The key is the policy's WatchKey, so a copy of the users does not yield tickets.
func (p *Policy) Ticket(id Identity) string {
	mac := hmac.New(sha256.New, p.record.WatchKey)
	mac.Write([]byte("ticket:" + id.User + ":" + id.proof))
	return hex.EncodeToString(mac.Sum(nil)) + "." + id.User
}

// TicketCredentials returns the credentials of a client that has sent a ticket.
func TicketCredentials(ticket string) Credentials {
	_, user, _ := strings.Cut(ticket, ".")
	return Credentials{User: user, Secret: ticket, Ticket: true}
}

func (p *Policy) redeem(c Credentials) (Identity, error) {
	u := p.users[c.User]
	if u == nil || len(p.record.WatchKey) == 0 {
		return Identity{}, ErrBadCredentials
	}
	for method, secrets := range map[Method][]*pdpb.Secret{ByPassword: u.record.Passwords, ByToken: u.record.Tokens} {
		for _, s := range secrets {
			if id := identityOf(c.User, method, s); hmac.Equal([]byte(p.Ticket(id)), []byte(c.Secret)) {
				return id, nil
			}
		}
	}
	return Identity{}, ErrBadCredentials
}
