import '../../../../tools/all-variants.ts'
import '../slow/all-histories.test.ts'
