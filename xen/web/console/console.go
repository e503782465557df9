package console

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"crypto/sha256"
	"embed"
	"fmt"
	"io/fs"
	"net/http"
	"path"
	"strconv"
	"strings"
	"sync"
	"time"
)

//go:embed web
var web embed.FS

// thirdParty has noVNC and xterm.js. Only the pages of guests' consoles load them.
//
//go:embed third_party
var thirdParty embed.FS

// contentSecurityPolicy forbids inline script and style, and everything from another origin. With Trusted Types required and no
// policy allowed, a browser also refuses to parse any string as HTML.
const contentSecurityPolicy = "default-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; object-src 'none'; " +
	"require-trusted-types-for 'script'; trusted-types 'none'"

// contentTypes does not depend on the host's mime.types, which may lack these or have them wrong.
var contentTypes = map[string]string{
	".html": "text/html; charset=utf-8",
	".css":  "text/css; charset=utf-8",
	".js":   "text/javascript; charset=utf-8",
	".mjs":  "text/javascript; charset=utf-8",
	".svg":  "image/svg+xml",
}

type file struct {
	contentType    string
	hash           string
	plain, gzipped []byte
}

// files and libraries have the embedded files by URL path. Each is built at its first request, so that it takes no memory while unused.
var (
	files     = sync.OnceValues(func() (map[string]file, error) { return index(web, "web", "") })
	libraries = sync.OnceValues(func() (map[string]file, error) { return index(thirdParty, "third_party", librariesPath) })
)

const librariesPath = "/third_party"

// index returns the files below a folder, with prefix in place of that.
func index(embedded embed.FS, folder, prefix string) (map[string]file, error) {
	all := map[string]file{}
	var buffer bytes.Buffer
	compressor := gzip.NewWriter(&buffer)
	err := fs.WalkDir(embedded, folder, func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		plain, err := embedded.ReadFile(name)
		if err != nil {
			return err
		}
		buffer.Reset()
		compressor.Reset(&buffer)
		if _, err := compressor.Write(plain); err != nil {
			return err
		}
		if err := compressor.Close(); err != nil {
			return err
		}
		hash := sha256.Sum256(plain)
		all[prefix+strings.TrimPrefix(name, folder)] = file{
			contentType: cmp.Or(contentTypes[path.Ext(name)], "text/plain; charset=utf-8"),
			hash:        fmt.Sprintf("%x", hash[:12]),
			plain:       plain,
			gzipped:     bytes.Clone(buffer.Bytes()),
		}
		return nil
	})
	all["/"] = all["/index.html"]
	return all, err
}

// Handler serves the console's files for GET and HEAD. Mount it at "/", beside the API.
func Handler() http.Handler { return http.HandlerFunc(serve) }

func serve(w http.ResponseWriter, r *http.Request) {
	header := w.Header()
	header.Set("Content-Security-Policy", contentSecurityPolicy)
	header.Set("X-Content-Type-Options", "nosniff")
	header.Set("Referrer-Policy", "no-referrer")
	load := files
	if strings.HasPrefix(r.URL.Path, librariesPath+"/") {
		load = libraries
	}
	all, err := load()
	if err != nil {
		http.Error(w, "cannot read the console's files: "+err.Error(), http.StatusInternalServerError)
		return
	}
	found, exists := all[r.URL.Path]
	if !exists {
		http.NotFound(w, r)
		return
	}
	if r.Method != http.MethodGet && r.Method != http.MethodHead {
		header.Set("Allow", "GET, HEAD")
		http.Error(w, "the console's files are read with GET", http.StatusMethodNotAllowed)
		return
	}
	body, etag := found.plain, found.hash
	if acceptsGzip(r) {
		body, etag = found.gzipped, found.hash+"-gzip"
		header.Set("Content-Encoding", "gzip")
	}
	header.Set("Content-Type", found.contentType)
	header.Set("ETag", strconv.Quote(etag))
	header.Add("Vary", "Accept-Encoding")
	// Browsers revalidate each file, so that a page never mixes the modules of two releases.
	header.Set("Cache-Control", "no-cache")
	http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(body))
}

// acceptsGzip reports whether Accept-Encoding names gzip with a weight above 0 (RFC 9110, section 12.5.3).
func acceptsGzip(r *http.Request) bool {
	for coding := range strings.SplitSeq(r.Header.Get("Accept-Encoding"), ",") {
		name, parameter, _ := strings.Cut(coding, ";")
		if strings.EqualFold(strings.TrimSpace(name), "gzip") {
			weight, err := strconv.ParseFloat(strings.TrimPrefix(strings.TrimSpace(parameter), "q="), 64)
			return err != nil || weight > 0
		}
	}
	return false
}
