import '../../../tools/all-variants.ts'
import '../../slow/upgrades/workflows-without-version.test.ts'
