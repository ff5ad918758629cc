// Package access decides who a caller is and what it may do (docs/operations/security.md).
//
// The placement driver stores one pdpb.AccessPolicy and sends it to routers. Both compile it into an immutable
// Policy. An Authenticator turns Credentials into an Identity, which a connection keeps. Policy.Resolve turns the
// Identity into a User with the current rights, so a change also applies to open connections.
//
//	to change                                       edit
//	a fixed limit, timeout or interval              limits.go
//	a right; a built-in role; how grants match      rights.go
//	how grants apply in databases and namespaces    rights_keyspace.go
//	valid namespaces, and valid changes of them     namespace.go
//	what makes a policy valid; its size limits      validate.go; limits.go
//	password hashes, tokens, Authorization header   secret.go
//	what etcd's clients send after a login          ticket.go
//	the certificate of an etcd's tenant             tenant_certificate.go
//	the bound on hashes; the cache of passwords     limits.go; authenticator.go
//	certificates; when an identity stops working    policy.go
//	the fields, file or rate of the audit log       audit.go
//	the wording of grants and of policy changes     describe.go
//	what is hidden from a policy that is shown      record.go
//	how files of secrets are read and written       file.go
//	the rights that a request needs; quotas         router/internal/tenant/guard
//
// The package knows no protocol and enforces no quota.
package access
