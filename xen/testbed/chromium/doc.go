// Package chromium lets tests use the web console in a browser, as a person does.
//
// It is behind the build tag browser, because the DevTools protocol takes long to compile. The browser can reach nothing but loopback
// and the emulated servers of package isotest.
package chromium
