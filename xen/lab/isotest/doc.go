// Package isotest has only tests. They install emulated servers from the installation image, and use them as an administrator does.
//
// "make iso-test" runs them in a network namespace of their own. Without HOLDFAST_ISO they are skipped, and those that use Chromium
// need the build tag browser.
package isotest
