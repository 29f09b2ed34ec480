// A proxy may serve the public page at any path, also without a final slash. Its relative links must
// then lead below that path. This script is at `?base`, the one address that is right in any case.

if (!location.pathname.endsWith('/')) {
  document.head.append(Object.assign(document.createElement('base'), { href: `${location.origin}${location.pathname}/` }));
}
