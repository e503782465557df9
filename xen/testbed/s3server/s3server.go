// Package s3server runs MinIO on loopback for tests.
package s3server

import (
	"fmt"
	"net"
	"os/exec"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/stretchr/testify/require"

	"holdfast/xen/testbed/tools"
)

// These are the credentials of the server's owner.
const AccessKey, Secret = "holdfast", "s3cret of the bucket"

// Server has the buckets "plain" and "locked", of which only the second has Object Lock.
type Server struct {
	URL    string
	Client *minio.Client
}

// Start returns a server that ends with the test. It skips the test if MinIO is not installed.
func Start(t testing.TB) *Server {
	program := tools.Program(t, "minio")
	free, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	address, folder := free.Addr().String(), t.TempDir()
	require.NoError(t, free.Close())
	cmd := exec.CommandContext(t.Context(), program, "server", "--quiet", "--address", address, folder+"/data")
	cmd.Env = []string{"HOME=" + folder, "MINIO_ROOT_USER=" + AccessKey, "MINIO_ROOT_PASSWORD=" + Secret, "MINIO_BROWSER=off", "MINIO_UPDATE=off"}
	require.NoError(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() }) // it was killed

	client, err := minio.New(address, &minio.Options{Creds: credentials.NewStaticV4(AccessKey, Secret, ""), MaxRetries: 1})
	require.NoError(t, err)
	require.Eventually(t, func() bool { return client.MakeBucket(t.Context(), "plain", minio.MakeBucketOptions{}) == nil }, 2*time.Minute, 100*time.Millisecond)
	require.NoError(t, client.MakeBucket(t.Context(), "locked", minio.MakeBucketOptions{ObjectLocking: true}))
	return &Server{fmt.Sprint("http://", address), client}
}
