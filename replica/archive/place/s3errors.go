package place

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/smithy-go"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/internal/util/usage"
	"github.com/kvorum/kvorum/replica/archive"
)

// invalidKeyCodes are the error codes for credentials that are wrong, revoked or expired.
var invalidKeyCodes = []string{
	"InvalidAccessKeyId", "SignatureDoesNotMatch", "InvalidSecurity", "InvalidToken",
	"ExpiredToken", "TokenRefreshRequired", "Unauthorized",
}

// expectedRegion finds the region in the message of an AuthorizationHeaderMalformed error.
var expectedRegion = textutil.Regexp(`expecting '([\w-]+)'`)

// explain turns an error of the SDK into its cause and a remedy. permission is the IAM action
// that the request requires.
func (b *bucket) explain(err error, permission string) error {
	if err == nil {
		return nil
	}
	if cause, ok := errors.AsType[credentialsError](err); ok {
		return usage.Denied(cause)
	}
	response := responseOf(err)
	if response == nil {
		return explainConnection(err)
	}
	status, code, detail := response.StatusCode, codeOf(err), detailOf(err)
	region := response.Header.Get("X-Amz-Bucket-Region")
	if match := expectedRegion().FindStringSubmatch(detail); match != nil {
		region = match[1]
	}
	switch {
	case code == "NoSuchBucket":
		return fmt.Errorf("bucket %s does not exist at %s: create it, or correct the URL", b.name,
			hostOf(response))
	case code == "InvalidObjectState":
		return fmt.Errorf("%w: it is in cold storage (%s): restore it to a readable storage "+
			"class with the provider's tools, and exclude %s from lifecycle transitions",
			archive.ErrUnavailable, detail, b)
	case code == "RequestTimeTooSkewed":
		return fmt.Errorf("the clock of this machine differs from the object store's%s (%s): "+
			"synchronize it, for example with NTP", clockSkew(response), detail)
	case region != "" && region != b.clients.url.region &&
		(status/100 == 3 || status == http.StatusBadRequest && !isRejection(err)):
		return fmt.Errorf("bucket %s is in region %s, not %s: set region=%[2]s in the URL, and "+
			"use that region's endpoint if you specify one", b.name, region, b.clients.url.region)
	case status/100 == 3, code == "AuthorizationHeaderMalformed", code == "InvalidRegion",
		code == "IllegalLocationConstraintException":
		return fmt.Errorf("bucket %s is not served by %s in region %s (%s): set the bucket's "+
			"region or endpoint in the URL", b.name, hostOf(response), b.clients.url.region, detail)
	case slices.Contains(invalidKeyCodes, code):
		return usage.Denied(
			fmt.Errorf("%s rejected the credentials (%s): replace the access key or token, or "+
				"correct the endpoint", hostOf(response), detail))
	case strings.HasPrefix(code, "KMS.") && !isThrottling(err),
		isDenial(err) && strings.Contains(detail, "kms:"):
		return fmt.Errorf("the KMS key of bucket %s cannot be used (%s): enable the key, and "+
			"allow kms:GenerateDataKey and kms:Decrypt for it", b.name, detail)
	case isDenial(err):
		return usage.Denied(
			fmt.Errorf("access to %s was denied (%s): allow %s in the policies of the user or "+
				"role and of the bucket", b, detail, permission))
	case status == http.StatusNotImplemented && permission == permissionPut:
		return fmt.Errorf("%s does not implement the upload request (%s): use an object store "+
			"with conditional writes (If-None-Match): %w", hostOf(response), detail,
			errors.ErrUnsupported)
	case isThrottling(err), status >= http.StatusInternalServerError:
		return usage.Unavailable(
			fmt.Errorf("%s is unavailable or is throttling requests (HTTP %d, %s): retry later",
				hostOf(response), status, detail))
	case code == "NotFound", code == "":
		return fmt.Errorf("%s did not return a valid S3 response (HTTP %d, %s): check the endpoint",
			hostOf(response), status, detail)
	}
	return fmt.Errorf("%s rejected the request for bucket %s (HTTP %d, %s)", hostOf(response),
		b.name, status, detail)
}

// explainConnection explains the failure of a request that received no response.
func explainConnection(err error) error {
	if send, ok := errors.AsType[*smithyhttp.RequestSendError](err); ok {
		err = send.Err
	}
	if _, ok := errors.AsType[x509.UnknownAuthorityError](err); ok {
		return fmt.Errorf("%w: set AWS_CA_BUNDLE to a PEM file with the CA certificate", err)
	}
	if _, ok := errors.AsType[x509.HostnameError](err); ok {
		return fmt.Errorf(
			"%w: use a host name from the certificate as the endpoint, with path-style=true", err)
	}
	if dns, ok := errors.AsType[*net.DNSError](err); ok && dns.IsNotFound {
		return fmt.Errorf("%w: check the endpoint and region parameters of the URL", err)
	}
	if errors.Is(err, http.ErrSchemeMismatch) {
		return fmt.Errorf("%w: the endpoint does not use TLS; check its scheme and port", err)
	}
	return err
}

// isRejection reports whether other credentials or CA certificates could prevent the error.
func isRejection(err error) bool {
	return isDenial(err) || slices.Contains(invalidKeyCodes, codeOf(err)) || isCertificateError(err)
}

// isDenial reports whether a policy forbids a request. A 403 without a body is Forbidden.
func isDenial(err error) bool { return codeOf(err) == "AccessDenied" || codeOf(err) == "Forbidden" }

// isThrottling reports whether a rate limit of the store or its key service rejected a request.
func isThrottling(err error) bool {
	codes := []string{"SlowDown", "ThrottlingException", "KMS.ThrottlingException"}
	return statusOf(err) == http.StatusTooManyRequests || slices.Contains(codes, codeOf(err))
}

// credentialsError is a failure to obtain credentials. It deliberately wraps nothing: a 404 or
// 412 from a token service must not be mistaken for a statement about an object.
type credentialsError string

func (e credentialsError) Error() string { return string(e) }

// explainedProvider reports the failures of a credential source as credentialsError.
type explainedProvider struct {
	provider     aws.CredentialsProvider
	instanceRole bool
}

// Retrieve implements aws.CredentialsProvider.
func (p explainedProvider) Retrieve(ctx context.Context) (aws.Credentials, error) {
	keys, err := p.provider.Retrieve(ctx)
	if err == nil || errors.Is(ctx.Err(), context.Canceled) {
		return keys, err
	}
	var sources []aws.CredentialSource
	if chain, ok := p.provider.(aws.CredentialProviderSource); ok {
		sources = chain.ProviderSources()
	}
	usesMetadata := slices.Contains(sources, aws.CredentialSourceIMDS)
	operation, _ := errors.AsType[*smithy.OperationError](err)
	var text string
	switch {
	case strings.Contains(err.Error(), "parse failed of process output"):
		// The SDK's error quotes the output, including the secret key. It has no distinct type.
		text = "failed to parse the output of credential_process: the command must print only a " +
			"JSON object, with a numeric Version and any Expiration in RFC 3339 format"
	case usesMetadata && !p.instanceRole:
		text = "no credentials were found: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, set " +
			"AWS_PROFILE, or add instance-role=true to the URL to use the role of an EC2 instance"
	case operation != nil && operation.ServiceID == "STS" && statusOf(err)/100 == 4:
		text = fmt.Sprintf("the token service rejected %s (%s): check the role ARN, the role's "+
			"trust policy and its identity provider", operation.OperationName, detailOf(err))
	case usesMetadata:
		text = fmt.Sprintf("failed to get the instance role's credentials (%v): check that a role "+
			"is attached and, in a container, that the metadata hop limit is at least 2", err)
	default:
		text = fmt.Sprintf("failed to get credentials: %v", explainConnection(err))
	}
	return keys, credentialsError(text)
}

// responseOf returns the HTTP response that caused an error, or nil.
func responseOf(err error) *http.Response {
	e, ok := errors.AsType[*smithyhttp.ResponseError](err)
	if !ok || e.Response == nil || e.Response.Response == nil || e.Response.StatusCode == 0 {
		return nil
	}
	return e.Response.Response
}

// statusOf returns the HTTP status of an error, or 0.
func statusOf(err error) int {
	if response := responseOf(err); response != nil {
		return response.StatusCode
	}
	return 0
}

// codeOf returns the S3 error code of an error, or "".
func codeOf(err error) string {
	if e, ok := errors.AsType[smithy.APIError](err); ok {
		return e.ErrorCode()
	}
	return ""
}

// detailOf returns the server's error code and message. It omits the request ID, so that
// repeated failures have the same text.
func detailOf(err error) string {
	if e, ok := errors.AsType[smithy.APIError](err); ok {
		return strings.TrimSuffix(e.ErrorCode()+": "+e.ErrorMessage(), ": ")
	}
	if e, ok := errors.AsType[*smithyhttp.ResponseError](err); ok {
		err = cmp.Or(e.Err, err)
	}
	return err.Error()
}

func hostOf(response *http.Response) string {
	if response.Request == nil {
		return "the object store"
	}
	return response.Request.URL.Host
}

// clockSkew returns " by DURATION" if the response's Date header shows a difference.
func clockSkew(response *http.Response) string {
	date, err := http.ParseTime(response.Header.Get("Date"))
	skew := time.Since(date).Abs().Round(time.Minute)
	if err != nil || skew == 0 {
		return ""
	}
	return " by " + skew.String()
}
