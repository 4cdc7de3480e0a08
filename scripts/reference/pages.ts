// The pages of docs/reference/, by the names of their files.

import { clientPage } from './client.ts'
import { commandsPage } from './commands.ts'
import type { DocumentedTypes } from './documented-types.ts'
import { errorsPage } from './errors.ts'
import { httpPage } from './http.ts'
import { installerPage } from './installer.ts'
import { jobLifePage } from './job-life.ts'
import { limitsPage } from './limits.ts'
import { metricsPage } from './metrics.ts'
import { optionsPage } from './options.ts'
import { problemsPage } from './problems.ts'
import { settingsPage } from './settings.ts'

export async function renderPages(types: DocumentedTypes): Promise<Readonly<Record<string, string>>> {
  return {
    client: clientPage(types),
    http: httpPage(),
    installer: installerPage(),
    options: optionsPage(types),
    settings: settingsPage(),
    errors: errorsPage(types.OwnCodes),
    problems: problemsPage(),
    commands: commandsPage(),
    metrics: await metricsPage(),
    limits: limitsPage(),
    'job-life': jobLifePage(),
  }
}
