package s3

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
	"gopkg.in/ini.v1"
)

// throughCLI is advice for error messages. If the S3 library cannot handle the user's AWS profile, the AWS CLI can
// supply the credentials instead.
const throughCLI = `use a second profile with "credential_process = aws configure export-credentials --profile %s"`

// roleVariable names an environment variable that makes miructl take its S3 credentials from the IAM role of the
// machine or pod. Unlike a flag, it applies to all commands in a pod. Access keys in the environment take precedence,
// as they do in Amazon's tools.
const roleVariable = "MIRUVOR_S3_INSTANCE_ROLE"

// findCredentials chooses one source of S3 credentials: the IAM role of the machine or pod, environment variables, or
// the AWS profile. It never falls back to anonymous requests.
func findCredentials(instanceRole bool, config *ini.Section) (*credentials.Credentials, error) {
	id, secret := os.Getenv("AWS_ACCESS_KEY_ID"), os.Getenv("AWS_SECRET_ACCESS_KEY")
	switch {
	case instanceRole:
		return roleCredentials()
	case id != "" && secret != "":
		return credentials.NewStaticV4(id, secret, os.Getenv("AWS_SESSION_TOKEN")), nil
	case id != "" || secret != "":
		return nil, errors.New("set both AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or neither")
	}
	switch wanted, err := strconv.ParseBool(cmp.Or(strings.TrimSpace(os.Getenv(roleVariable)), "false")); {
	case err != nil:
		return nil, errors.New("set " + roleVariable + " to true or false")
	case wanted:
		return roleCredentials()
	}
	return profileCredentials(config)
}

// profileCredentials returns the credentials of the AWS profile, and checks that they can be retrieved.
func profileCredentials(config *ini.Section) (*credentials.Credentials, error) {
	shared, err := readAWSFile("AWS_SHARED_CREDENTIALS_FILE", "credentials")
	if err != nil {
		return nil, err
	}
	name := profileName()
	setting := func(key string) string {
		return cmp.Or(shared.Section(name).Key(key).String(), config.Key(key).String())
	}
	// Refuse a profile that assumes an IAM role. The S3 library would ignore the role, and act as the underlying
	// user.
	if setting("role_arn") != "" {
		return nil, fmt.Errorf("the AWS profile %s has a role_arn, and miructl assumes no roles: "+throughCLI, name, name)
	}
	const setKeys = "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, put them into ~/.aws/credentials, or give --s3-instance-role"
	from := source{Provider: &credentials.FileAWSCredentials{Profile: name}, name: "the profile " + name, remedy: setKeys}
	switch process := setting("credential_process"); {
	case setting("sso_role_name") != "":
		from.remedy = fmt.Sprintf("run aws sso login; to have the SSO token renewed, "+throughCLI, name)
	case len(strings.Fields(process)) == 1 || strings.ContainsAny(process, `"'`):
		from.remedy = fmt.Sprintf("its credential_process needs an argument and cannot have quotes: change it, or "+throughCLI, name)
	case process != "":
		from.remedy = "run its credential_process by hand to see why"
	}
	if setting("credential_process") != "" {
		from.Provider = &cachedProcess{credentials.FileAWSCredentials{Profile: name}}
	}
	found := credentials.New(from)
	value, err := found.GetWithContext(nil)
	if err != nil {
		return nil, err
	}
	if value.AccessKeyID == "" {
		return nil, errors.New("no credentials for S3: " + setKeys)
	}
	return found, nil
}

// The AWS setting credential_process names a program that supplies access keys. If these keys have no expiration,
// miructl runs the program again after processKeysLifetime. A long-running backup thus picks up rotated keys.
const processKeysLifetime = 5 * time.Minute

// cachedProcess caches the access keys that an external program supplies. The S3 library treats keys without an
// expiration as expired, and would otherwise run the program for each request.
type cachedProcess struct{ credentials.FileAWSCredentials }

// RetrieveWithCredContext fetches the access keys. If they have no expiration, it makes them valid for
// processKeysLifetime.
func (p *cachedProcess) RetrieveWithCredContext(cc *credentials.CredContext) (credentials.Value, error) {
	value, err := p.FileAWSCredentials.RetrieveWithCredContext(cc)
	if err == nil && value.Expiration.IsZero() {
		p.SetExpiration(time.Now().Add(processKeysLifetime), 0)
	}
	return value, err
}

// roleCredentials returns the S3 credentials of an IAM role. The AWS environment variables decide whether the role is
// the pod's, the container's or the machine's.
func roleCredentials() (*credentials.Credentials, error) {
	role := &credentials.IAM{Client: roleClient()}
	if cmp.Or(os.Getenv("AWS_WEB_IDENTITY_TOKEN_FILE"),
		os.Getenv("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"), os.Getenv("AWS_CONTAINER_CREDENTIALS_FULL_URI")) == "" {
		role.Endpoint = strings.TrimSuffix(os.Getenv("AWS_EC2_METADATA_SERVICE_ENDPOINT"), "/")
	}
	found := credentials.New(source{Provider: role, name: "--s3-instance-role", remedy: "has this machine a role?"})
	if _, err := found.GetWithContext(nil); err != nil {
		return nil, err
	}
	return found, nil
}

// source wraps a provider of S3 credentials, and turns its errors into a credentialsError with advice for the user.
// The S3 library renews credentials in the middle of a request. Without this wrapper, a failed renewal would look
// like a failure to reach S3.
type source struct {
	credentials.Provider
	name, remedy string
}

// credentialsError is a failure to get credentials. Its text already has the cause and the remedy.
type credentialsError struct{ error }

// RetrieveWithCredContext fetches the credentials from the wrapped provider. It turns any failure into a
// credentialsError with advice for the user.
func (s source) RetrieveWithCredContext(cc *credentials.CredContext) (credentials.Value, error) {
	value, err := s.Provider.RetrieveWithCredContext(cc)
	switch {
	case err == nil:
		return value, nil
	// If an AWS file has a syntax error, leave out the parser's message. It quotes the bad line, which may hold a
	// secret.
	case ini.IsErrDelimiterNotFound(err):
	case errors.Is(err, fs.ErrNotExist) && strings.HasPrefix(err.Error(), "open "): // there are no AWS files
	default:
		return value, credentialsError{fmt.Errorf("no credentials for S3 from %s (%w): %s", s.name, err, s.remedy)}
	}
	return value, credentialsError{errors.New("no credentials for S3: " + s.remedy)}
}
