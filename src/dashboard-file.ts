// Where the build puts the dashboard. The package's root is one folder up both from here and from the bundled program.

export const dashboardFile = new URL('../dist/dashboard.html', import.meta.url)
