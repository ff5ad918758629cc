package s3

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
)

// roleVariable names an environment variable that makes miructl take its S3 credentials from the IAM role of the
// machine or pod. Unlike a flag, it applies to all commands in a pod. Access keys in the environment take precedence,
// as they do in Amazon's tools.
const roleVariable = "MIRUVOR_S3_INSTANCE_ROLE"

var errNoKeys = errors.New("no credentials for S3: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, put them into ~/.aws/credentials, " +
	"or give --s3-instance-role")

// findCredentials chooses one source of S3 credentials: the IAM role of the machine or pod, environment variables, or
// the AWS profile. It never falls back to anonymous requests. Only the keys of the environment are fixed.
func findCredentials(o Options) (found *credentials.Credentials, fixed bool, err error) {
	id, secret := os.Getenv("AWS_ACCESS_KEY_ID"), os.Getenv("AWS_SECRET_ACCESS_KEY")
	wantsRole, invalid := strconv.ParseBool(cmp.Or(strings.TrimSpace(os.Getenv(roleVariable)), "false"))
	fetch := fetchRoleKeys
	switch {
	case o.InstanceRole:
	case id != "" && secret != "":
		return credentials.NewStaticV4(id, secret, os.Getenv("AWS_SESSION_TOKEN")), true, nil
	case id != "" || secret != "":
		return nil, false, errors.New("set both AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or neither")
	case invalid != nil:
		return nil, false, errors.New("set " + roleVariable + " to true or false")
	case !wantsRole:
		fetch = func(ctx context.Context) (credentials.Value, error) { return fetchProfileKeys(ctx, o.Region) }
	}
	found = credentials.New(newRenewer(fetch, o.warnf))
	_, err = found.GetWithContext(nil)
	return found, false, err
}

// roleTimeout is short, because a request to the cloud's metadata service hangs if there is none.
const roleTimeout = 5 * time.Second

// fetchRoleKeys returns the keys of an IAM role. The AWS environment variables decide whether the role is the pod's, the
// container's or the machine's. Amazon's library cannot be told to prefer the role to other keys.
func fetchRoleKeys(ctx context.Context) (credentials.Value, error) {
	role := &credentials.IAM{Client: &http.Client{Timeout: roleTimeout}}
	if cmp.Or(os.Getenv("AWS_WEB_IDENTITY_TOKEN_FILE"),
		os.Getenv("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"), os.Getenv("AWS_CONTAINER_CREDENTIALS_FULL_URI")) == "" {
		role.Endpoint = strings.TrimSuffix(os.Getenv("AWS_EC2_METADATA_SERVICE_ENDPOINT"), "/")
	}
	keys, err := role.RetrieveWithCredContext(&credentials.CredContext{Context: ctx})
	if err != nil {
		return keys, fmt.Errorf("no credentials for S3 from --s3-instance-role (%w): has this machine a role?", err)
	}
	return keys, nil
}
