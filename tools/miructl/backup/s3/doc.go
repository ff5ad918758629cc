// Package s3 keeps a backup under a prefix of an S3 bucket. It is the only package of the product
// that knows the S3 client library, and Amazon's library for roles and logins.
//
// Each file is one object, written by one request from memory. So a request can be repeated, and
// an interrupted backup leaves no multipart upload behind.
//
// Only S3's own answer says that a file is absent, refused or stored. Any other answer is an outage.
//
// Secrets come only from the environment, the AWS files or a role, and appear in no error.
//
//	to change                                    edit
//	the requests                                 prefix.go; reading: download.go; listing: list.go, sizes.go
//	endpoint, region, addressing and CA          config.go
//	the syntax of the AWS files                  profile.go
//	where credentials come from                  credentials.go; a profile's: credentials_profile.go
//	when credentials are fetched again           credentials_renew.go
//	which answers are from S3                    answer.go
//	which errors are retried, and their text     retry.go
//	which requests may still take effect         unknown.go
//	how long a request is retried                patience.go
//	timeouts; how many requests run at once      transport.go; lane.go
package s3
