package place

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/ratelimit"
	"github.com/aws/aws-sdk-go-v2/aws/retry"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/feature/ec2/imds"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/smithy-go/logging"
)

const (
	// defaultRegion is for providers that have no regions: a signature requires one.
	defaultRegion = "us-east-1"
	// maxAttempts bounds the attempts for one request. AWS_MAX_ATTEMPTS overrides it.
	maxAttempts = 7
	// reloadInterval is the minimum time between reloads that are caused by rejected requests.
	reloadInterval = 5 * time.Second
	// expiryWindow is how long before their expiry temporary credentials are renewed.
	expiryWindow = time.Minute
)

// Tests replace these, to avoid waiting and to restrict requests to their own servers.
var (
	maxRetryDelay = 3 * time.Second
	newHTTPClient = awshttp.NewBuildableClient
)

// clientCache holds the S3 client of a bucket, and replaces it when credentials or CA
// certificates change. The SDK alone reads its files only once. It is safe for concurrent use.
type clientCache struct {
	// url has the endpoint and region that were resolved at startup. They never change, so
	// that a half-written configuration file cannot send the backups elsewhere.
	url bucketURL

	mu       sync.Mutex
	client   *s3.Client
	files    []os.FileInfo // the SDK's files before they were last read; nil if missing
	rejected time.Time     // when a rejected request last caused a reload
	// virtualHosted is set once the provider has rejected a path-style request.
	virtualHosted bool
}

func newClientCache(ctx context.Context, u bucketURL) (*clientCache, error) {
	c := &clientCache{url: u, files: statSDKFiles()}
	cfg, err := loadConfig(ctx, u)
	if err != nil {
		return nil, fmt.Errorf("failed to load the AWS configuration (AWS_* variables and shared "+
			"files): %w", err)
	}
	c.url.region = cfg.Region
	if u.endpoint == "" {
		// Only the S3 client resolves AWS_ENDPOINT_URL_S3 and the "services" section.
		c.url.endpoint = aws.ToString(s3.NewFromConfig(cfg).Options().BaseEndpoint)
	}
	if c.url.endpoint != "" {
		if err := checkEndpoint(c.url.endpoint); err != nil {
			return nil, fmt.Errorf("AWS_ENDPOINT_URL_S3, AWS_ENDPOINT_URL or endpoint_url in the "+
				"AWS config file: %w", err)
		}
	}
	c.client = newClient(cfg, c.url)
	return c, nil
}

// get returns the client, after reloading it if one of the SDK's files has changed.
func (c *clientCache) get(ctx context.Context) *s3.Client {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !slices.EqualFunc(c.files, statSDKFiles(), isUnchanged) {
		c.reloadLocked(ctx)
	}
	return c.client
}

// replace returns a client with fresh credentials in place of one whose request was rejected,
// or nil. It covers the sources without a file to watch, such as credential_process.
func (c *clientCache) replace(ctx context.Context, rejected *s3.Client) *s3.Client {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.client == rejected && time.Since(c.rejected) >= reloadInterval {
		c.rejected = time.Now()
		c.reloadLocked(ctx)
	}
	if c.client == rejected {
		return nil
	}
	return c.client
}

// useVirtualHosts puts the bucket in the host name from now on, and returns the new client.
func (c *clientCache) useVirtualHosts(ctx context.Context) *s3.Client {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.virtualHosted = true
	c.reloadLocked(ctx)
	return c.client
}

// reloadLocked keeps the current client if the files are invalid: they may be half-written.
func (c *clientCache) reloadLocked(ctx context.Context) {
	c.files = statSDKFiles()
	u := c.url
	if c.virtualHosted {
		u.pathStyle = new(false)
	}
	if cfg, err := loadConfig(ctx, u); err == nil {
		c.client = newClient(cfg, u)
	}
}

func statSDKFiles() []os.FileInfo {
	paths := []string{
		cmp.Or(os.Getenv("AWS_SHARED_CREDENTIALS_FILE"), config.DefaultSharedCredentialsFilename()),
		cmp.Or(os.Getenv("AWS_CONFIG_FILE"), config.DefaultSharedConfigFilename()),
		os.Getenv("AWS_CA_BUNDLE"),
	}
	files := make([]os.FileInfo, len(paths))
	for i, path := range paths {
		files[i], _ = os.Stat(path) // The SDK reports the files that it requires.
	}
	return files
}

func isUnchanged(a, b os.FileInfo) bool {
	if a == nil || b == nil {
		return a == b
	}
	return os.SameFile(a, b) && a.ModTime().Equal(b.ModTime()) && a.Size() == b.Size()
}

func loadConfig(ctx context.Context, u bucketURL) (aws.Config, error) {
	metadata := imds.ClientDisabled
	if u.instanceRole {
		metadata = imds.ClientDefaultEnableState // AWS_EC2_METADATA_DISABLED still applies.
	}
	var token tokenEndpoint
	cfg, err := config.LoadDefaultConfig(ctx, token.install,
		// The region is set here because the token service requires it too.
		config.WithRegion(u.region),
		config.WithDefaultRegion(defaultRegion),
		config.WithEC2IMDSClientEnableState(metadata),
		config.WithCredentialsCacheOptions(func(o *aws.CredentialsCacheOptions) {
			o.ExpiryWindow = expiryWindow
		}),
		// The SDK's own checksums are sent in trailers, which many providers reject.
		config.WithRequestChecksumCalculation(aws.RequestChecksumCalculationWhenRequired),
		config.WithResponseChecksumValidation(aws.ResponseChecksumValidationWhenRequired),
		config.WithHTTPClient(newHTTPClient().WithTransportOptions(limitStalls)),
		config.WithLogger(logging.Nop{}))
	token.url = cfg.BaseEndpoint
	return cfg, err
}

func newClient(cfg aws.Config, u bucketURL) *s3.Client {
	return s3.NewFromConfig(cfg, func(o *s3.Options) {
		o.BaseEndpoint, o.UsePathStyle = nil, false
		if u.endpoint != "" {
			o.BaseEndpoint, o.UsePathStyle = &u.endpoint, true
		}
		if u.pathStyle != nil {
			o.UsePathStyle = *u.pathStyle
		}
		o.Credentials = explainedProvider{cfg.Credentials, u.instanceRole}
		o.HTTPSignerV4 = signer{o.HTTPSignerV4, u.gcs || isGoogleEndpoint(u.endpoint)}
		o.APIOptions = append(o.APIOptions, limitBodyStalls)
		o.Retryer = retry.NewStandard(setRetryPolicy)
	})
}

// setRetryPolicy makes a request outlast several seconds of throttling or server errors.
func setRetryPolicy(o *retry.StandardOptions) {
	o.MaxAttempts, o.MaxBackoff = maxAttempts, maxRetryDelay
	// The SDK's retry quota would disable retries for a while after each outage.
	o.RateLimiter = ratelimit.None
	// The SDK waits longer after throttling. A server that fails gets that time too, but not one
	// that is unreachable, so that a wrong address is reported quickly.
	o.Throttles = append(o.Throttles, retry.IsErrorThrottleFunc(func(err error) aws.Ternary {
		return aws.BoolTernary(statusOf(err) >= http.StatusBadRequest)
	}))
	o.Retryables = slices.Insert(o.Retryables, 0, retry.IsErrorRetryable(
		retry.IsErrorRetryableFunc(func(err error) aws.Ternary {
			switch {
			case isCertificateError(err):
				return aws.FalseTernary
			case isThrottling(err),
				codeOf(err) == "ConditionalRequestConflict", codeOf(err) == "OperationAborted":
				return aws.TrueTernary
			}
			return aws.UnknownTernary
		})))
}

func isCertificateError(err error) bool {
	_, ok := errors.AsType[*tls.CertificateVerificationError](err)
	return ok
}
