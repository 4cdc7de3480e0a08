import '../../../tools/all-variants.ts'
import '../slow/store-digest.test.ts'
