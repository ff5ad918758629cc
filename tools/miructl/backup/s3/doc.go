// Package s3 keeps a backup under a prefix of an S3 bucket. It is the only package of the product
// that knows the S3 client library, and Amazon's library for profiles.
//
// Each file is one object, written by one request from memory. So a request can be repeated, and
// an interrupted backup leaves no multipart upload behind.
//
// Secrets come only from the environment, the AWS files or a role, and appear in no error.
//
//	to change                                   edit
//	the requests                                prefix.go; reading: download.go
//	endpoint, region and CA; credentials        config.go; credentials.go
//	when credentials are fetched again          credentials_renew.go
//	timeouts, retries, and the text of errors   retry.go
//	how long a request is retried               patience.go
package s3
