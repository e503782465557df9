// Package browser has only tests. They use the web console in Chromium as a person does, each on a simulated pool of its own.
//
// They are behind the build tag browser, because the DevTools protocol takes long to compile. "make browser-test" runs them, and
// HOLDFAST_SCREENSHOTS=DIR saves every page that they check. The browser can reach nothing but 127.0.0.1.
package browser
