package ftbench

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"io"
	"math/big"
	"net"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"holdfast/xen/hypervisor/state"
)

// reference is what it costs to move some pages once, by other means than Holdfast.
type reference struct {
	name    string
	pages   int
	elapsed time.Duration
	cpu     time.Duration // of both ends
}

func (r reference) cpuPerGB() float64 { return r.cpu.Seconds() / gigabytes(r.pages) }

const memcpy, bareTLS, multifd = "memcpy", "tls", "multifd"

var methods = []struct {
	name    string
	sizes   []int
	measure func(t testing.TB, pages int, least time.Duration) reference
}{
	{memcpy, sizes, measureMemcpy},
	{bareTLS, sizes, measureTLS},
	{multifd, sizes[2:], measureMultifd}, // a smaller migration would mostly measure its handshakes
}

// measureTransfer calls transfer with a guest's two images in turn, at least twice and for the given time, and returns the mean cost.
func measureTransfer(t testing.TB, pages int, least time.Duration, transfer func(to, from ram)) reference {
	images, err := newImages(pages, state.PageBytes, 0)
	require.NoError(t, err)
	to, err := newRAM(pages)
	require.NoError(t, err)
	defer func() {
		for _, memory := range []ram{images[0], images[1], to} {
			require.NoError(t, unix.Munmap(memory))
		}
	}()
	var rounds time.Duration
	cpu, began := cpuOf(t, os.Getpid()), time.Now()
	for ; rounds < 2 || time.Since(began) < least; rounds++ {
		transfer(to, images[rounds%2])
	}
	r := reference{elapsed: time.Since(began) / rounds, cpu: (cpuOf(t, os.Getpid()) - cpu) / rounds}
	require.Equal(t, checksum(images[(rounds-1)%2]), checksum(to), "the copy differs")
	return r
}

func cpuOf(t testing.TB, pids ...int) (total time.Duration) {
	for _, pid := range pids {
		cpu, err := cpuTime(pid)
		require.NoError(t, err)
		total += cpu
	}
	return total
}

// measureMemcpy copies page by page in one thread.
func measureMemcpy(t testing.TB, pages int, least time.Duration) reference {
	return measureTransfer(t, pages, least, func(to, from ram) {
		for i := range pages {
			copy(to.page(i), from.page(i))
		}
	})
}

// measureTLS sends the pages over one TLS 1.3 connection on loopback, from the guest's memory directly into the twin's.
func measureTLS(t testing.TB, pages int, least time.Duration) reference {
	ca, leaf, key := newCertificates(t)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer listener.Close()
	near, err := net.Dial("tcp", listener.Addr().String())
	require.NoError(t, err)
	defer near.Close()
	far, err := listener.Accept()
	require.NoError(t, err)
	defer far.Close()

	roots := x509.NewCertPool()
	roots.AddCert(ca)
	sender := tls.Client(near, &tls.Config{RootCAs: roots, ServerName: "127.0.0.1", DynamicRecordSizingDisabled: true})
	receiver := tls.Server(far, &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{leaf.Raw}, PrivateKey: key}}})
	return measureTransfer(t, pages, least, func(to, from ram) {
		sent := make(chan error, 1)
		go func() {
			_, err := sender.Write(from)
			sent <- err
		}()
		_, err := io.ReadFull(receiver, to)
		require.NoError(t, err)
		require.NoError(t, <-sent)
	})
}

// newCertificates returns an authority, and a server's certificate for 127.0.0.1 with its key.
func newCertificates(t testing.TB) (ca, leaf *x509.Certificate, key *ecdsa.PrivateKey) {
	issue := func(template, parent *x509.Certificate, signer *ecdsa.PrivateKey) (*x509.Certificate, *ecdsa.PrivateKey) {
		key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
		require.NoError(t, err)
		if parent == nil {
			parent, signer = template, key
		}
		template.NotBefore, template.NotAfter, template.BasicConstraintsValid = time.Now().Add(-time.Hour), time.Now().Add(time.Hour), true
		der, err := x509.CreateCertificate(rand.Reader, template, parent, key.Public(), signer)
		require.NoError(t, err)
		certificate, err := x509.ParseCertificate(der)
		require.NoError(t, err)
		return certificate, key
	}
	ca, caKey := issue(&x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "ftbench"}, IsCA: true, KeyUsage: x509.KeyUsageCertSign,
	}, nil, nil)
	leaf, key = issue(&x509.Certificate{
		SerialNumber: big.NewInt(2), Subject: pkix.Name{CommonName: "127.0.0.1"}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		KeyUsage:    x509.KeyUsageDigitalSignature | x509.KeyUsageKeyEncipherment, // QEMU insists on both
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}, ca, caKey)
	return ca, leaf, key
}
