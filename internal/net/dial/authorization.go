package dial

import (
	"context"
	"encoding/base64"

	"google.golang.org/grpc"
)

// Authorization returns an option that sends a token, or else a user and password, with every call. Without
// credentials the option does nothing.
func Authorization(user, password, token string) grpc.DialOption {
	header := Header(user, password, token)
	if header == "" {
		return grpc.EmptyDialOption{}
	}
	return grpc.WithPerRPCCredentials(authorization{"authorization": header})
}

// Header returns the value of an Authorization header, or "" without credentials.
func Header(user, password, token string) string {
	switch {
	case token != "":
		return "Bearer " + token
	case user != "" || password != "":
		return "Basic " + base64.StdEncoding.EncodeToString([]byte(user+":"+password))
	}
	return ""
}

type authorization map[string]string

// GetRequestMetadata implements credentials.PerRPCCredentials.
func (a authorization) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	return a, nil
}

// RequireTransportSecurity is false, because a service mesh or a tunnel may do the encrypting.
func (authorization) RequireTransportSecurity() bool { return false }
